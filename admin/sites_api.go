package admin

// sites_api.go serves the REST API for published sites.

import (
	"context"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"strings"
	"time"

	"edgecdn/internal/textfile"
	"edgecdn/publish"
)

const (
	// sitesPrefix is the prefix of the paths whose handlers limit the request body themselves.
	sitesPrefix = "/v1/sites/"
	// uploadsMax limits a token's concurrent uploads and publishes. Other changes and exports each have a
	// separate limit of the same size.
	uploadsMax = 8
	// discardBytesMax limits how much of a failed upload is read and discarded. A client that is still
	// sending might otherwise miss the response.
	discardBytesMax = 64 << 20
)

// SiteList is the response to GET /v1/sites.
type SiteList struct {
	Sites []publish.Status `json:"sites"`
}

// FileList is a request body that lists the files of a version.
type FileList struct {
	Files []publish.File `json:"files"`
}

// MissingFileList names the files that a node does not have.
type MissingFileList struct {
	Missing []publish.Hash `json:"missing"`
}

// siteSlots limits concurrent requests. Previews cannot take the slots of other sites.
type siteSlots struct{ production, previews *slots }

func newSiteSlots() siteSlots {
	return siteSlots{slotsFor(uploadsMax), slotsFor(uploadsMax)}
}

func (s siteSlots) forSite(site *publish.Site) *slots {
	if site.IsPreview() {
		return s.previews
	}
	return s.production
}

func (s *Server) siteEndpoints() []endpoint {
	write := []Scope{ScopePublish, ScopePreviews}
	uploads, changes := newSiteSlots(), newSiteSlots()
	const site = sitesPrefix + "{host}"
	return []endpoint{
		{method: "GET", path: "/v1/sites", scopes: []Scope{ScopeRead, ScopePublish, ScopePreviews}, handle: s.listSites},
		{method: "PUT", path: site, scopes: write, handle: s.withSite(uploads, publish.Publish, s.publishFiles, "path", "spa", "forget", "without", "timeout")},
		{method: "DELETE", path: site, scopes: write, handle: s.withSite(changes, publish.Remove, changeSite)},
		{method: "POST", path: site + "/missing", scopes: write, handle: s.withSite(uploads, publish.Publish, missingFiles)},
		{method: "POST", path: site + "/files", scopes: write, handle: s.withSite(uploads, publish.Publish, uploadFiles)},
		{method: "POST", path: site + "/rollback", scopes: write, handle: s.withSite(changes, publish.Rollback, changeSite, "to", "forget")},
		{method: "POST", path: site + "/forget", scopes: write, handle: s.withSite(changes, publish.Forget, changeSite)},
		{method: "GET", path: site + "/export", scopes: write, handle: s.withSite(newSiteSlots(), exportAction, exportVersion, "version")},
	}
}

// sitesOrError returns the published sites. If they are unavailable, it responds with 503 and returns
// nil.
func (s *Server) sitesOrError(w http.ResponseWriter) *publish.Sites {
	sites := s.sources.Sites()
	if s.sources.DNSOnly {
		writeProblem(w, http.StatusServiceUnavailable, dnsOnlyProblem)
	} else if sites == nil {
		writeProblem(w, http.StatusServiceUnavailable, "the node is starting: try again")
	}
	return sites
}

// firstForbiddenName returns a name of the site that the token is not valid for, or "". All names are
// checked because a change affects them all.
func (c *credential) firstForbiddenName(site *publish.Site) string {
	for _, name := range site.Names() {
		if !c.coversHost(name) {
			return name
		}
	}
	return ""
}

func (s *Server) listSites(w http.ResponseWriter, r *http.Request) {
	sites := s.sitesOrError(w)
	if sites == nil {
		return
	}
	query, ok := parseQuery(w, r, "host")
	if !ok {
		return
	}
	all := append(sites.Published(), sites.Previews()...)
	if host := query.Get("host"); host != "" {
		site, err := sites.Site(host, true)
		if err != nil {
			writeProblem(w, publish.HTTPStatus(err), err.Error())
			return
		}
		all = []*publish.Site{site}
	}
	list := SiteList{Sites: []publish.Status{}}
	for _, site := range all {
		if !site.IsPreview() && !credentialOf(r).hasAnyScope([]Scope{ScopeRead, ScopePublish}) {
			continue
		}
		if st := site.Status(); credentialOf(r).firstForbiddenName(site) == "" && (len(st.Versions) > 0 || st.Problem != "") {
			list.Sites = append(list.Sites, st)
		}
	}
	writeJSON(w, http.StatusOK, list)
}

// siteHandler handles a request for a site and returns the response body.
type siteHandler func(*http.Request, *publish.Site, publish.Change) (any, error)

// withSite returns a handler that checks the query parameters, finds the site, authorizes the token,
// acquires a slot and calls handle.
func (s *Server) withSite(slots siteSlots, action publish.Action, handle siteHandler, parameters ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		sites, c := s.sitesOrError(w), credentialOf(r)
		if sites == nil {
			return
		}
		refuse := func(status int, detail string) {
			sites.Stats().Refused.Add(1)
			s.audit.record(c, r, string(action), status, detail)
			writeProblem(w, status, detail)
		}
		query, ok := parseQuery(w, r, parameters...)
		if !ok {
			return
		}
		change := publish.Change{Action: action, Actor: c.name, Host: r.PathValue("host")}
		if len(c.hosts) > 0 {
			change.Allowance = publish.SiteShare
		}
		if err := parseChange(query, &change); err != nil {
			refuse(http.StatusBadRequest, err.Error())
			return
		}
		site, err := sites.Site(r.PathValue("host"), action == publish.Remove || action == exportAction)
		if err != nil {
			refuse(publish.HTTPStatus(err), err.Error())
			return
		}
		if scope, detail := c.missingPermission(site, &change); detail != "" {
			s.audit.record(c, r, string(action), http.StatusForbidden, detail)
			s.forbid(w, []Scope{scope}, detail)
			return
		}
		limit := slots.forSite(site)
		if !limit.acquire(c) {
			setRetryAfter(w, time.Second)
			refuse(http.StatusTooManyRequests, "too many concurrent publish requests: try again")
			return
		}
		defer limit.release(c)
		allowLongUpload(w, r)
		var resp any
		acquired, release, err := site.Acquire(action, change.Allowance)
		if err == nil {
			defer release()
			resp, err = handle(r, acquired, change)
		}
		if err != nil {
			_, _ = io.CopyN(io.Discard, r.Body, discardBytesMax) // best effort
			refuse(publish.HTTPStatus(err), err.Error())
			return
		}
		if export, ok := resp.(*publish.Export); ok {
			s.sendExport(w, r, export)
			return
		}
		result := "done"
		if receipt, ok := resp.(publish.Receipt); ok && receipt.Version != nil {
			result = "version " + receipt.Version.ID.Short() + " is live"
		}
		s.audit.record(c, r, string(action), http.StatusOK, result)
		writeJSON(w, http.StatusOK, resp)
	}
}

// missingPermission returns the required scope and an error message if the token may not make the
// change. Otherwise both are empty.
func (c *credential) missingPermission(site *publish.Site, change *publish.Change) (Scope, string) {
	if !site.IsPreview() && !c.hasAnyScope([]Scope{ScopePublish}) {
		return ScopePublish, fmt.Sprintf("%.260q is not a preview, and the token %s is limited to previews", change.Host, c.name)
	}
	if name := c.firstForbiddenName(site); name != "" {
		return ScopePublish, fmt.Sprintf("the site is served as %s, which is not among the hosts of the token %s", name, c.name)
	}
	if len(change.Without) > 0 && !c.hasAnyScope([]Scope{ScopeDrain}) {
		return ScopeDrain, fmt.Sprintf("removing a node from DNS affects all hosts and requires the scope drain, which the token %s lacks", c.name)
	}
	return "", ""
}

// allowLongUpload replaces the listener's timeouts: the body may take publish.TimeoutMax, but must not
// stall for requestTimeout.
func allowLongUpload(w http.ResponseWriter, r *http.Request) {
	control := http.NewResponseController(w)
	_ = control.SetWriteDeadline(time.Now().Add(2*publish.TimeoutMax + requestTimeout)) // fails only on a closed connection
	r.Body = &uploadBody{r.Body, control, time.Now().Add(publish.TimeoutMax)}
}

type uploadBody struct {
	io.ReadCloser
	responseController *http.ResponseController
	deadline           time.Time
}

func (b *uploadBody) Read(p []byte) (int, error) {
	if time.Now().After(b.deadline) {
		return 0, context.DeadlineExceeded
	}
	_ = b.responseController.SetReadDeadline(time.Now().Add(requestTimeout)) // if this fails, so does the read
	defer b.responseController.SetReadDeadline(time.Time{})                  // a deadline would cancel the request while it waits for other nodes
	return b.ReadCloser.Read(p)
}

func parseChange(query url.Values, c *publish.Change) (err error) {
	for name, values := range query {
		switch value := values[0]; name {
		case "path":
			c.Path = strings.Trim(value, "/")
		case "to":
			c.To = value
		case "without":
			c.Without = strings.Split(value, ",")
		case "spa":
			c.SPA, err = strconv.ParseBool(value)
		case "forget":
			c.Forget, err = strconv.ParseBool(value)
		case "timeout":
			if c.Timeout, err = time.ParseDuration(value); err != nil || c.Timeout <= 0 || c.Timeout > publish.TimeoutMax {
				return fmt.Errorf("timeout must be a duration of up to %v, such as 90s", publish.TimeoutMax)
			}
		}
		if err != nil {
			return fmt.Errorf("%s must be true or false", name)
		}
	}
	return nil
}

func readFileList(r *http.Request) ([]publish.File, error) {
	var list FileList
	text, err := textfile.ReadFrom(r.Body, "the list of files", publish.IndexBytesMax)
	if err == nil {
		err = checkItemLimit(text)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %v", publish.ErrInvalid, err)
	}
	const example = `{"files":[{"path":"index.html","sha256":"...","size":512}]}`
	if err := decodeJSON([]byte(text), &list, example); err != nil {
		return nil, fmt.Errorf("%w: %v", publish.ErrInvalid, err)
	}
	return list.Files, nil
}

func missingFiles(r *http.Request, site *publish.Site, c publish.Change) (any, error) {
	files, err := readFileList(r)
	if err != nil {
		return nil, err
	}
	missing, err := site.MissingHashes(files, c.Allowance)
	return MissingFileList{missing}, site.AnnotateError(err)
}

func uploadFiles(r *http.Request, site *publish.Site, c publish.Change) (any, error) {
	return struct{}{}, site.AnnotateError(site.Upload(r.Body, c.Allowance))
}

// publishFiles publishes a version from a JSON list of uploaded files, or from a tar archive.
func (s *Server) publishFiles(r *http.Request, site *publish.Site, c publish.Change) (_ any, err error) {
	var listing publish.Listing
	if media, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); media == "application/json" {
		listing.Files, err = readFileList(r)
	} else {
		listing, err = site.Unpack(r.Body, c.Allowance)
		for i := range listing.Files {
			listing.Files[i].Path = path.Join(c.Path, listing.Files[i].Path)
		}
	}
	if err != nil {
		return nil, site.AnnotateError(err)
	}
	if err := listing.CheckNotEmpty(); err != nil {
		return nil, err
	}
	c.Files, c.TopFolder, c.SPA = listing.Files, listing.TopFolder, c.SPA || listing.SPA && c.Path == ""
	newPaths := site.PathsWithNewContent(c.Files)
	receipt, err := site.Change(r.Context(), c)
	receipt.Omitted = listing.Omitted
	if err == nil && !site.IsPreview() {
		s.preloadImages(&c, newPaths, &receipt)
	}
	return receipt, err
}

// preloadImages starts converting the images among the paths of a publish, which has succeeded either way.
func (s *Server) preloadImages(c *publish.Change, paths []string, receipt *publish.Receipt) {
	preloader := s.sources.Preloader()
	if preloader == nil {
		return
	}
	job, err := preloader.StartImages(c.Host, paths, c.Actor)
	if err != nil {
		note := "; images are converted only when they are requested: " + err.Error()
		receipt.Note = strings.TrimPrefix(receipt.Note+note, "; ")
	} else if job != nil {
		receipt.ImagePreload = job.Receipt().ID
	}
}

func changeSite(r *http.Request, site *publish.Site, c publish.Change) (any, error) {
	return site.Change(r.Context(), c)
}
