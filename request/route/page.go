package route

// page.go loads error pages and the files of fixed responses.

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"mime"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"edgecdn/internal/inplace"
	"edgecdn/internal/sitefile"
	"edgecdn/internal/textfile"
)

// pageBytesMax limits the size of an error page, which is kept in memory.
const pageBytesMax = 1 << 20

// fixedBodyBytesMax limits the body of a fixed response, because engines copy it for each request.
const fixedBodyBytesMax = 64 << 10

// pageCache holds loaded pages by file name, so that each file is read once.
type pageCache map[string]ErrorPage

// loadPages reads the files that a host's routes and rules name.
func (s *shared) loadPages(h *host) (problems error) {
	for i := range h.list.entries {
		e := &h.list.entries[i]
		fallback := mergeFallback(h.config.Fallback, e.config.Fallback)
		files := []string{fallback.Page}
		for _, page := range fallback.Resolved {
			files = append(files, page.file)
		}
		if err := s.readErrorPages(files); err != nil {
			problems = errors.Join(problems, fmt.Errorf("route: hosts[%d], %s: fallback.page: %w", h.index, e.pattern, err))
		}
	}
	for k := range h.config.Rules {
		rule, at := &h.config.Rules[k], fmt.Sprintf("route: hosts[%d].rules[%d]", h.index, k)
		if err := s.readErrorPages(append(slices.Collect(maps.Values(rule.Fallback.Pages)), rule.Fallback.Page)); err != nil {
			problems = errors.Join(problems, fmt.Errorf("%s.fallback.page: %w", at, err))
		}
		if rule.Respond != nil {
			if err := s.readFixedBody(rule.Respond.File); err != nil {
				problems = errors.Join(problems, fmt.Errorf("%s.respond.file: %w", at, err))
			}
		}
	}
	return problems
}

func (s *shared) readErrorPages(files []string) (problems error) {
	slices.Sort(files)
	for _, file := range slices.Compact(files) {
		_, err := s.pages.read(file)
		if err == nil {
			continue
		}
		problems = errors.Join(problems, s.faults.tolerate(sitefile.Fault{Path: file, Err: err, HasSubstitute: true}))
		if last, ok := s.previousPages[file]; ok {
			last.isOutdated = true
			s.pages[file] = last
		}
	}
	return problems
}

func (s *shared) readFixedBody(file string) error {
	page, err := s.pages.read(file)
	if err == nil && len(page.Body) > fixedBodyBytesMax {
		err = fmt.Errorf("%s is larger than 64 KiB: serve it from a directory origin", file)
	}
	if err == nil {
		return nil
	}
	return s.faults.tolerate(sitefile.Fault{Path: file, Err: err})
}

// read returns the named file as a page, or the zero page if name is "".
func (p pageCache) read(name string) (ErrorPage, error) {
	page, known := p[name]
	if (known && !page.isOutdated) || name == "" {
		return page, nil
	}
	content, err := readPage(name)
	if err == nil {
		p[name] = ErrorPage{Body: string(content), Type: pageType(name, content), file: name}
	}
	return p[name], err
}

// fill gives r's error pages their bodies, which must already have been read.
func (p pageCache) fill(r *Route) {
	withBody := func(named ErrorPage) ErrorPage {
		page := p[named.file]
		page.Status = named.Status
		return page
	}
	r.outagePage = withBody(r.outagePage)
	for status, page := range r.errorPages {
		r.errorPages[status] = withBody(page)
	}
}

// RefusalPage is like PageFor, but for requests that edge itself refuses. It returns only pages that
// keep the status and fit in fixedBodyBytesMax.
func (r *Route) RefusalPage(status int) (ErrorPage, bool) {
	page, ok := r.PageFor(status)
	return page, ok && page.Status == 0 && len(page.Body) <= fixedBodyBytesMax
}

// warnLargePage reports a page for 503 that RefusalPage cannot return because of its size.
func (f Fallback) warnLargePage(at string, r reporter) {
	if f.Page == "" && f.Pages == nil {
		return
	}
	own := Route{errorPages: f.withShorthandsExpanded().Resolved}
	page, _ := own.PageFor(http.StatusServiceUnavailable)
	if info, err := os.Stat(page.file); err == nil && info.Size() > fixedBodyBytesMax {
		r.add(at, "%s is larger than 64 KiB, so visitors get plain text instead during edge maintenance", page.file)
	}
}

// fixedResponse compiles r for the route rt. r's file must already have been read.
func (p pageCache) fixedResponse(r *Respond, rt *Route) *FixedResponse {
	a := &FixedResponse{Status: cmp.Or(r.Status, 200), Type: r.Type, Text: compileTemplate(r.Text, true)}
	a.Reason = "response from a rule"
	if r == lacksFileResponse {
		a.Reason = LacksFile
	}
	page, ok := p[r.File]
	if r.File != "" && (!ok || page.isOutdated || len(page.Body) > fixedBodyBytesMax) {
		return p.fixedResponse(lacksFileResponse, rt)
	}
	if !ok && r.Text == "" {
		page, ok = rt.RefusalPage(a.Status)
	}
	if ok {
		a.Text, a.Type = Template{{Text: page.Body}}, cmp.Or(r.Type, page.Type)
	}
	a.Type = cmp.Or(a.Type, "text/plain; charset=utf-8")
	a.markup = rt.finalMarkup(a.Type)
	return a
}

func pageType(name string, content []byte) string {
	mediaType := "text/plain"
	switch strings.ToLower(filepath.Ext(name)) {
	case ".html", ".htm":
		mediaType = "text/html"
	case ".json":
		return "application/json"
	case ".svg", ".png", ".jpg", ".jpeg", ".gif", ".webp":
		return mime.TypeByExtension(filepath.Ext(name))
	}
	if textfile.IsUTF8(content) { // otherwise the page's own charset declaration must apply
		mediaType += "; charset=utf-8"
	}
	return mediaType
}

func readPage(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // read only
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil, errors.Join(err, fmt.Errorf("%s is not a file", name))
	}
	content, err := io.ReadAll(io.LimitReader(inplace.Reader(f), pageBytesMax+1))
	if err == nil && len(content) > pageBytesMax {
		err = fmt.Errorf("%s is larger than 1 MiB, the limit for error pages", name)
	}
	return content, err
}
