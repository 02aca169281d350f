package origin

import (
	"net/url"
	"slices"
	"strings"

	"edgecdn/route"
)

// Layouts returns how each of the origins, and the built-in one, maps paths to content.
func Layouts(origins map[string]Config) map[string]*route.Layout {
	var compressed []string
	for _, s := range siblings {
		compressed = append(compressed, s.suffix)
	}
	layouts := map[string]*route.Layout{
		route.Published: {Try: []string{"{path}", "{path}.html"}, Index: "index.html", Compressed: compressed},
	}
	for name, cfg := range origins {
		l := &route.Layout{Server: cfg.Directory == "" && cfg.S3 == nil, Try: cfg.Try}
		if cfg.Directory != "" {
			l.Index, l.Compressed = cfg.WithDefaults().Index, compressed
		}
		base, err := url.Parse(cfg.URL)
		l.Folder = err == nil && strings.Trim(base.Path, "/") != "" ||
			slices.ContainsFunc(cfg.Try, func(entry string) bool { return strings.Index(entry, route.PathPlaceholder) > 0 })
		layouts[name] = l
	}
	return layouts
}
