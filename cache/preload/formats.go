package preload

// formats.go parses sitemaps (sitemaps.org) and lists of URLs.

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"golang.org/x/net/html/charset"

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

var errNoLoc = errors.New("no entry of the sitemap has a URL in <loc>")

var errNoSitemap = errors.New("not a sitemap: expected <urlset>, <sitemapindex> or one URL per line")

// parseSitemap parses a sitemap, a sitemap index, or text with one URL per line.
func parseSitemap(text string, found func(entry)) error {
	switch start := textfile.Trim(text); {
	case start == "":
		return errNoSitemap
	case start[0] == '<':
		return parseXMLSitemap(text, found)
	}
	urls, err := ParseList("the list", text)
	for _, url := range urls {
		found(entry{kindFile, url})
	}
	return err
}

// ParseList parses URLs separated by newlines, spaces, commas or semicolons. name identifies the text
// in errors.
func ParseList(name, text string) (urls []string, err error) {
	if err := textfile.CheckUTF8(name, text); err != nil {
		return nil, err
	}
	for number, line := range textfile.Lines(text) {
		for line = strings.Trim(line, listSeparators); line != ""; {
			var url string
			url, line = cutURL(line)
			if _, err := parseURL("", url); err != nil {
				return nil, textfile.ErrorAt(name, number, err)
			}
			if urls = append(urls, url); len(urls) > urlsMax {
				return nil, textfile.ErrorAt(name, number, errTooManyURLs)
			}
		}
	}
	return urls, nil
}

const listSeparators = " \t,;\""

var nextURLPattern = regexp.MustCompile(`(?i)([` + listSeparators + `]+)https?://`)

// cutURL returns the first URL of a line. In a query, a lone comma or semicolon is part of the URL.
func cutURL(line string) (url, rest string) {
	for from := 0; from <= urlBytesMax; {
		at := nextURLPattern.FindStringSubmatchIndex(line[from:])
		if at == nil {
			break
		}
		url, rest = line[:from+at[2]], line[from+at[3]:]
		if separator := line[len(url) : from+at[3]]; separator != "," && separator != ";" || !strings.Contains(url, "?") {
			return url, rest
		}
		from += at[1]
	}
	return line, ""
}

// tokenLimiter is a reader that fails when an XML token is too long. It relies on xml.Decoder reading
// byte by byte.
type tokenLimiter struct {
	*strings.Reader
	remainingBytes unit.Bytes
}

// startToken sets the limit for the token at the start of rest.
func (l *tokenLimiter) startToken(rest string) {
	l.remainingBytes = xmlTextBytesMax
	if strings.HasPrefix(rest, "<") && !strings.HasPrefix(rest, "<!") {
		l.remainingBytes = tagBytesMax
	}
}

func (l *tokenLimiter) ReadByte() (byte, error) {
	if l.remainingBytes == 0 {
		return 0, errLongToken
	}
	l.remainingBytes--
	return l.Reader.ReadByte()
}

func parseXMLSitemap(text string, found func(entry)) error {
	text, err := repairXML(text)
	if err != nil {
		return err
	}
	in := &tokenLimiter{Reader: strings.NewReader(text)}
	d := xml.NewDecoder(in)
	d.Strict = false // many sitemaps have a bare & in URLs
	// The text is already UTF-8, regardless of its declared encoding.
	d.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil }
	kinds := map[string]kind{"urlset/url/loc": kindFile, "urlset/url/image/loc": kindFile, "sitemapindex/sitemap/loc": kindSitemap}
	var path []string
	var content []byte
	var hasEntries, hasURLs bool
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
				hasURLs = true
			}
			if len(path) == 1 && hasEntries && !hasURLs {
				return errNoLoc
			}
			hasEntries = true
			if path, content = path[:len(path)-1], content[:0]; len(path) == 0 {
				return nil
			}
		}
	}
}

var (
	xmlEncodingPattern = regexp.MustCompile(`^\s*<\?xml[^>]{0,100}\sencoding\s*=\s*["']([\w.:-]{1,40})`)
	// controlCharRefPattern matches references to the control characters that XML forbids.
	controlCharRefPattern = regexp.MustCompile(`&#(?:0*(?:[0-8]|1[124-9]|2\d|3[01])|x0*(?i:[0-8bcef]|1[\da-f]));`)
)

// repairXML converts text from its declared encoding, unless it is valid UTF-8. Characters that XML
// forbids become DEL, which is valid in XML but not in URLs. So a damaged title is harmless, and a
// damaged URL does not affect the others.
func repairXML(text string) (_ string, err error) {
	if declared := xmlEncodingPattern.FindStringSubmatch(text); declared != nil && !utf8.ValidString(text) {
		if encoding, name := charset.Lookup(declared[1]); encoding != nil && !strings.HasPrefix(name, "utf-") {
			text, err = textfile.ReadFrom(encoding.NewDecoder().Reader(strings.NewReader(text)), "the list", listBytesMax)
		}
	}
	const del = '\x7f'
	if controlCharRefPattern.MatchString(text) { // ReplaceAll copies even without a match
		text = controlCharRefPattern.ReplaceAllLiteralString(text, string(del))
	}
	return strings.Map(func(r rune) rune {
		if r < ' ' && r != '\t' && r != '\n' && r != '\r' || utf8.RuneError <= r && r <= 0xFFFF {
			return del
		}
		return r
	}, text), err
}
