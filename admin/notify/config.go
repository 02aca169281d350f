package notify

import (
	"cmp"
	"errors"
	"net/url"
	"strings"
	"time"

	"edgecdn/internal/textfile"
	"edgecdn/internal/unit"
)

// Config is the section notify of the configuration.
type Config struct {
	// File with the webhook's URL, which is a secret. It is read again on reload. Default: no notifications.
	URLFile string `yaml:"url_file"`
	// How long a problem must last, or stay away, before it is reported: 1s to 1h. Default: 1m.
	After time.Duration `yaml:"after"`
}

// WithDefaults returns c with defaults for unset settings.
func (c Config) WithDefaults() Config {
	c.After = cmp.Or(c.After, time.Minute)
	return c
}

// Validate reports each invalid key.
func (c Config) Validate(report func(path, problem string)) {
	if strings.Contains(c.URLFile, "://") {
		report("url_file", "is a URL: write it into a file, and name that file here")
	}
	if c.After < time.Second || c.After > time.Hour {
		report("after", c.After.String()+" is out of range: use 1s to 1h")
	}
}

// ReadURL returns the webhook's URL, or nil if none is configured. Errors never include the file's content.
func (c Config) ReadURL() (u *url.URL, _ error) {
	if c.URLFile == "" {
		return nil, nil
	}
	text, err := textfile.Read(c.URLFile, 64*unit.KiB)
	if err != nil {
		return nil, err
	}
	for number, line := range textfile.Lines(text) {
		if u != nil {
			return nil, textfile.ErrorAt(c.URLFile, number, errors.New("a second line follows the URL: keep one URL, and start comments with #"))
		}
		u, err = url.Parse(line)
		if err != nil || u.Hostname() == "" || (u.Scheme != "https" && u.Scheme != "http") || strings.ContainsFunc(line, func(c rune) bool { return c <= ' ' || c > '~' }) {
			return nil, textfile.ErrorAt(c.URLFile, number, errors.New("not a valid URL: write https://HOST/PATH in ASCII, without quotes or spaces"))
		}
	}
	if u == nil {
		return nil, textfile.ErrorAt(c.URLFile, 0, errors.New("the file has no URL"))
	}
	return u, nil
}
