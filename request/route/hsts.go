package route

import (
	"strconv"
	"time"
)

const (
	// hstsPreloadMin is the smallest max-age that browsers' preload lists accept.
	hstsPreloadMin = 365 * 24 * time.Hour
	hstsMax        = 10 * hstsPreloadMin
)

// value returns the Strict-Transport-Security value (RFC 6797 6.1), or "" if HSTS is disabled.
func (h HSTS) value() string {
	if h.MaxAge == 0 {
		return ""
	}
	value := "max-age=" + strconv.FormatInt(int64(h.MaxAge/time.Second), 10)
	if h.Subdomains {
		value += "; includeSubDomains"
	}
	if h.Preload {
		value += "; preload"
	}
	return value
}

func (h HSTS) validate(at string, r reporter) {
	switch {
	case h.MaxAge < 0 || h.MaxAge > hstsMax || h.MaxAge > 0 && h.MaxAge < time.Second:
		r.add(at+".max_age", "%v is out of range: use 1s to 87600h (10 years), or 0s to disable HSTS", h.MaxAge)
	case h.MaxAge == 0 && (h.Subdomains || h.Preload):
		r.add(at+".max_age", "is missing: the HSTS header is not sent without it")
	case h.Preload && (!h.Subdomains || h.MaxAge < hstsPreloadMin):
		r.add(at+".preload", "requires subdomains: true and a max_age of at least one year (8760h)")
	}
}
