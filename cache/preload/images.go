package preload

// images.go starts the preload that converts the images of a publish.

import (
	"errors"
	"fmt"
	"net/url"

	"edgecdn/request/route"
)

// publishJobsMax leaves slots for the preloads that people ask for, because converting a site's images can take hours.
const publishJobsMax = jobsPerActorMax / 2

var errBusyForPublish = fmt.Errorf("%d or more preloads are running", publishJobsMax)

// namesImage reports whether a canonical path is that of an image, on a route that converts images.
func namesImage(rt *route.Route, path string) bool {
	return rt.ConvertsImages() && route.IsImagePath(path)
}

// StartImages starts a job for those of a host's files that are converted as images. It returns a nil job if there
// are none. The paths are not escaped, and have no leading slash.
func (p *Preloader) StartImages(host string, paths []string, actor string) (*Job, error) {
	var q Request
	for _, path := range paths {
		if !route.IsImagePath(path) {
			continue
		}
		// The copy of a published file is stored under its host and content, so it serves both schemes.
		file := (&url.URL{Scheme: "https", Host: host, Path: "/" + path}).String()
		r, err := p.newRequest(task{URL: file})
		if err == nil && r.Route.ConvertsImages() && !r.Route.Bypass {
			q.URLs = append(q.URLs, file)
		}
	}
	if len(q.URLs) == 0 {
		return nil, nil
	}
	job, err := p.startWithin(publishJobsMax, q, actor, func(string) bool { return true })
	if errors.Is(err, ErrBusy) {
		return nil, errBusyForPublish
	}
	return job, err
}
