package preload

// formats.go parses sitemaps (sitemaps.org) and HLS playlists (RFC 8216).

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"edgecdn/internal/textfile"
	"edgecdn/internal/unit"
)

const (
	xmlDepthMax = 32
	// tagBytesMax limits an XML tag and a playlist line: parsed attributes take many times their size.
	tagBytesMax = 64 * unit.KiB
	// xmlTextBytesMax limits a comment, and the text between two tags.
	xmlTextBytesMax = unit.MiB
)

var errLongToken = fmt.Errorf("a tag is longer than %v, or a text or comment is longer than %v", tagBytesMax, xmlTextBytesMax)

var errNoSitemap = errors.New("not a sitemap: expected <urlset>, <sitemapindex> or one URL a line")

// parseSitemap reads a sitemap, an index of sitemaps, or a text with one URL a line.
func parseSitemap(text string, found func(entry)) error {
	switch start := textfile.Trim(text); {
	case start == "":
		return errNoSitemap
	case start[0] == '<':
		return parseXMLSitemap(text, found)
	}
	urls, err := ParseList("the list", text)
	for _, url := range urls {
		found(entry{file, url})
	}
	return err
}

// ParseList reads one URL a line. name stands for the text in errors.
func ParseList(name, text string) (urls []string, err error) {
	if err := textfile.CheckUTF8(name, text); err != nil {
		return nil, err
	}
	for number, line := range textfile.Lines(text) {
		url := strings.Trim(line, `"`)
		if _, err := parseURL("", url); err != nil {
			return nil, textfile.At(name, number, err)
		}
		if urls = append(urls, url); len(urls) > urlsMax {
			return nil, textfile.At(name, number, errTooManyURLs)
		}
	}
	return urls, nil
}

// tokenLimiter stops an xml.Decoder, which reads byte by byte, inside a token that is too long.
type tokenLimiter struct {
	*strings.Reader
	left unit.Bytes
}

// startToken sets the limit for the token at the start of rest.
func (l *tokenLimiter) startToken(rest string) {
	l.left = xmlTextBytesMax
	if strings.HasPrefix(rest, "<") && !strings.HasPrefix(rest, "<!") {
		l.left = tagBytesMax
	}
}

func (l *tokenLimiter) ReadByte() (byte, error) {
	if l.left == 0 {
		return 0, errLongToken
	}
	l.left--
	return l.Reader.ReadByte()
}

func parseXMLSitemap(text string, found func(entry)) error {
	in := &tokenLimiter{Reader: strings.NewReader(text)}
	d := xml.NewDecoder(in)
	d.Strict = false // many sitemaps have a bare & in URLs
	// UTF-16 has been converted, and other bytes that are not UTF-8 are a syntax error.
	d.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil }
	kinds := map[string]kind{"urlset/url/loc": file, "urlset/url/image/loc": file, "sitemapindex/sitemap/loc": sitemap}
	var path []string
	var content []byte
	for {
		in.startToken(text[d.InputOffset():])
		token, err := d.Token()
		if errors.Is(err, errLongToken) || len(content) > int(xmlTextBytesMax) {
			line, _ := d.InputPos()
			return fmt.Errorf("line %d: %w", line, errLongToken)
		}
		if err == io.EOF {
			return errNoSitemap
		}
		if err != nil {
			return err
		}
		switch t := token.(type) {
		case xml.StartElement:
			path, content = append(path, fmt.Sprintf("%.20s", t.Name.Local)), content[:0]
			if path[0] != "urlset" && path[0] != "sitemapindex" || len(path) > xmlDepthMax {
				return errNoSitemap
			}
		case xml.CharData:
			content = append(content, t...)
		case xml.EndElement:
			url := textfile.Trim(string(content))
			if k, ok := kinds[strings.Join(path, "/")]; ok && url != "" {
				found(entry{k, url})
			}
			if path, content = path[:len(path)-1], content[:0]; len(path) == 0 {
				return nil
			}
		}
	}
}

// uriAttribute skips the attributes before it, whose quoted values may contain anything.
var uriAttribute = regexp.MustCompile(`^(?:(?:[^",]|"[^"]*")*,)*\s*URI="([^"]*)"`)

// parsePlaylist finds variants, renditions, initialisation sections and segments. Keys are
// left out: they are not meant for shared caches.
func parsePlaylist(text string, found func(entry)) error {
	if !strings.HasPrefix(textfile.Trim(text), "#EXTM3U") {
		return errors.New("not an HLS playlist: it does not begin with #EXTM3U")
	}
	withURI := map[string]kind{"#EXT-X-MEDIA": playlist, "#EXT-X-I-FRAME-STREAM-INF": playlist, "#EXT-X-MAP": file}
	next, gap, number := file, false, 0
	for line := range strings.Lines(text) {
		line, number = textfile.Trim(line), number+1
		tag, attributes, _ := strings.Cut(line, ":")
		switch k, hasURI := withURI[tag]; {
		case len(line) > int(tagBytesMax) && (hasURI || line[0] != '#'):
			return fmt.Errorf("line %d is longer than %v", number, tagBytesMax)
		case hasURI:
			if match := uriAttribute.FindStringSubmatch(attributes); match != nil {
				found(entry{k, match[1]})
			}
		case tag == "#EXT-X-STREAM-INF":
			next = playlist
		case tag == "#EXT-X-GAP":
			gap = true
		case line == "" || line[0] == '#':
		case !utf8.ValidString(line):
			return fmt.Errorf("line %d is not in UTF-8", number)
		default:
			if !gap {
				found(entry{next, line})
			}
			next, gap = file, false
		}
	}
	return nil
}
