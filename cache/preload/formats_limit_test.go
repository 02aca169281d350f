package preload

import (
	"strings"
	"testing"
)

func TestTokensAndLinesAreLimited(t *testing.T) {
	const url = "<url><loc>http://a/</loc></url>"
	long := strings.Repeat("a ", 40<<10)
	for i, c := range []struct {
		parse         func(string, func(entry)) error
		text, problem string
	}{
		{parseSitemap, "<urlset>\n<url " + long + "/></urlset>", "line 2: a tag is longer than 64KiB"},
		{parseSitemap, "<urlset>" + strings.Repeat(long, 13) + "</urlset>", "longer than 1MiB"},
		{parseSitemap, "<urlset>" + strings.Repeat(long+"<!---->", 13) + "</urlset>", "longer than 1MiB"},
		{parseSitemap, "<urlset><!--" + long + "-->" + strings.Repeat(url, 3000) + "</urlset>", ""},
		{parsePlaylist, "#EXTM3U\n#EXT-X-MAP:" + long, "line 2 is longer than 64KiB"},
		{parsePlaylist, "#EXTM3U\n" + long, "line 2 is longer than 64KiB"},
		{parsePlaylist, "#EXTM3U\n#EXT-X-KEY:" + long + "\na.ts", ""},
	} {
		if err := c.parse(c.text, func(entry) {}); (err == nil) != (c.problem == "") || err != nil && !strings.Contains(err.Error(), c.problem) {
			t.Errorf("case %d: %v, want %q", i, err, c.problem)
		}
	}
}
