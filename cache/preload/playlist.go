package preload

// playlist.go parses HLS playlists (RFC 8216) and the variables of its second edition.

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"unicode/utf8"

	"edgecdn/internal/textfile"
	"edgecdn/internal/unit"
)

const (
	variablesMax     = 100
	variableBytesMax = 16 * unit.KiB // total of all names and values in a playlist
)

var (
	attributePattern  = regexp.MustCompile(`([\w-]+)="([^"]*)"`)
	variableReference = regexp.MustCompile(`\{\$[\w-]+\}`)
)

// playlistParser reads one playlist.
type playlistParser struct {
	url             string
	parentVariables map[string]string // variables of the playlist that references this one
	variables       map[string]string
	variableBytes   unit.Bytes
}

func newPlaylistParser(url string, parent map[string]string) *playlistParser {
	return &playlistParser{url: url, parentVariables: parent, variables: map[string]string{}}
}

// parse finds variants, renditions, initialisation sections and segments. Keys are
// left out: they are not meant for shared caches.
func (p *playlistParser) parse(text string, found func(entry)) (err error) {
	if !strings.HasPrefix(textfile.Trim(text), "#EXTM3U") {
		return errors.New("not an HLS playlist: it does not begin with #EXTM3U")
	}
	withURI := map[string]kind{"#EXT-X-MEDIA": kindPlaylist, "#EXT-X-I-FRAME-STREAM-INF": kindPlaylist, "#EXT-X-MAP": kindFile}
	next, gap, number := kindFile, false, 0
	for line := range strings.Lines(text) {
		line, number = textfile.Trim(line), number+1
		tag, attributes, _ := strings.Cut(line, ":")
		switch k, hasURI := withURI[tag]; {
		case len(line) > int(tagBytesMax) && (hasURI || tag == "#EXT-X-DEFINE" || line[0] != '#'):
			return fmt.Errorf("line %d is longer than %v", number, tagBytesMax)
		case hasURI:
			if uri, ok := quotedAttributes(attributes)["URI"]; ok {
				err = p.emit(entry{k, uri}, found)
			}
		case tag == "#EXT-X-DEFINE":
			err = p.define(quotedAttributes(attributes))
		case tag == "#EXT-X-STREAM-INF":
			next = kindPlaylist
		case tag == "#EXT-X-GAP":
			gap = true
		case line == "" || line[0] == '#':
		default:
			if !gap {
				err = p.emit(entry{next, line}, found)
			}
			next, gap = kindFile, false
		}
		if err != nil {
			return fmt.Errorf("line %d: %w", number, err)
		}
	}
	return nil
}

func quotedAttributes(list string) map[string]string {
	values := map[string]string{}
	for _, match := range attributePattern.FindAllStringSubmatch(list, -1) {
		values[match[1]] = match[2]
	}
	return values
}

// emit substitutes the variables in e's URL and passes e to found.
func (p *playlistParser) emit(e entry, found func(entry)) (err error) {
	if e.url, err = p.substitute(e.url); err != nil {
		return err
	}
	if !utf8.ValidString(e.url) {
		return errors.New("the URL is not in UTF-8")
	}
	found(e)
	return nil
}

func (p *playlistParser) substitute(text string) (_ string, err error) {
	added := 0
	text = variableReference.ReplaceAllStringFunc(text, func(reference string) string {
		value, ok := p.variables[strings.Trim(reference, "{$}")]
		if !ok {
			err = fmt.Errorf("no EXT-X-DEFINE defines %.80s", reference)
		}
		if added += len(value); added > urlBytesMax {
			value, err = "", errURLLength
		}
		return value
	})
	return text, err
}

// define reads an EXT-X-DEFINE tag.
func (p *playlistParser) define(attributes map[string]string) error {
	name, source := attributes["NAME"], "a VALUE"
	value, ok := attributes["VALUE"]
	if imported := attributes["IMPORT"]; imported != "" {
		name, source = imported, "a definition in the multivariant playlist"
		value, ok = p.parentVariables[name]
	} else if parameter := attributes["QUERYPARAM"]; parameter != "" {
		name, source = parameter, "a parameter in the playlist's URL"
		_, query, _ := strings.Cut(p.url, "?")
		values, _ := url.ParseQuery(strings.ReplaceAll(query, "+", "%2B")) // other parameters may be malformed
		value, ok = values.Get(name), values.Has(name)
	}
	if !ok {
		return fmt.Errorf("the variable %.80q needs %s", name, source)
	}
	if p.variableBytes += unit.Bytes(len(name) + len(value)); p.variableBytes > variableBytesMax || len(p.variables) == variablesMax {
		return fmt.Errorf("more than %d variables, or %v of variable text", variablesMax, variableBytesMax)
	}
	p.variables[strings.Clone(name)] = strings.Clone(value) // they outlive the playlist's text
	return nil
}
