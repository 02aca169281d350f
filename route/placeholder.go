package route

import (
	"encoding/json"
	"html"
	"net/url"
	"slices"
	"strings"
)

// placeholder.go knows the placeholders of field values and texts. Other braces stay text,
// as fields such as Report-To need them.

const (
	headerPrefix   = "header."
	responsePrefix = "response."
)

// placeholdersOfRequests are known in request fields, those of responses beside them in
// response fields and texts.
var (
	requestPlaceholders  = []string{"client", "scheme", "host", "path", "query", "country", "id"}
	responsePlaceholders = []string{"cache"}
)

// cutPlaceholder splits a text at its first placeholder: name is what stands in the braces,
// names of fields in lower case. ok is false where there is none.
func cutPlaceholder(text string, response bool) (before, name, rest string, ok bool) {
	for from := 0; ; from++ {
		i := strings.IndexByte(text[from:], '{')
		if i < 0 {
			return text, "", "", false
		}
		from += i
		end := strings.IndexByte(text[from:], '}')
		if end < 0 {
			return text, "", "", false
		}
		if name = text[from+1 : from+end]; knownPlaceholder(name, response) {
			if strings.IndexByte(name, '.') >= 0 {
				name = strings.ToLower(name)
			}
			return text[:from], name, text[from+end+1:], true
		}
	}
}

func knownPlaceholder(name string, response bool) bool {
	if field, ok := strings.CutPrefix(name, headerPrefix); ok {
		// What the origin sees of all cookies cannot be part of the key.
		return isToken(field) && (response || !strings.EqualFold(field, "cookie"))
	}
	if field, ok := strings.CutPrefix(name, responsePrefix); ok {
		return response && isToken(field)
	}
	return slices.Contains(requestPlaceholders, name) || response && slices.Contains(responsePlaceholders, name)
}

// HeaderOf returns the request field that a placeholder names, ResponseOf the response's.
func HeaderOf(placeholder string) (name string, ok bool) {
	return strings.CutPrefix(placeholder, headerPrefix)
}

// ResponseOf is HeaderOf for response fields.
func ResponseHeaderOf(placeholder string) (name string, ok bool) {
	return strings.CutPrefix(placeholder, responsePrefix)
}

// keyPlaceholders makes the request fields and the country part of the key that the
// origin is told by placeholders: its answers may follow from them.
func (r *Route) addPlaceholdersToKey() {
	for _, e := range r.requestEdits {
		for _, part := range e.Value {
			if field, ok := HeaderOf(part.Placeholder); ok {
				r.Key.Headers = sortedLower(append(slices.Clone(r.Key.Headers), field))
			}
			r.KeyCountry = r.KeyCountry || part.Placeholder == "country"
		}
	}
}

func (f *Fields) needsCountry() bool {
	for _, values := range []map[string]string{f.Set, f.Add, f.Default} {
		for _, value := range values {
			if strings.Contains(value, "{country}") {
				return true
			}
		}
	}
	return false
}

// Answer is a Respond, ready to be sent.
type FixedResponse struct {
	Status int
	Type   string
	Text   Template // the values of its placeholders go through AppendValue

	markup markup
}

// markup selects how the values of placeholders are escaped.
type markup uint8

const (
	plainText markup = iota
	htmlMarkup
	jsonMarkup
	unsafeText
)

func markupOf(mediaType string) markup {
	mediaType, _, _ = strings.Cut(strings.ToLower(mediaType), ";")
	switch mediaType = strings.TrimSpace(mediaType); {
	case mediaType == "" || mediaType == "text/plain":
		return plainText
	case strings.HasSuffix(mediaType, "html") || strings.HasSuffix(mediaType, "xml"):
		return htmlMarkup
	case strings.HasSuffix(mediaType, "json"):
		return jsonMarkup
	}
	return unsafeText
}

// finalMarkup returns the markup of a response after the route's header rules have changed its
// Content-Type. It is unsafeText if the type is missing, ambiguous or depends on the request.
func (r *Route) finalMarkup(contentType string) markup {
	m, present := markupOf(contentType), true
	if r.Response.Removes("content-type") {
		m, present = unsafeText, false
	}
	for _, e := range r.responseEdits {
		if e.Name != "content-type" || e.IfMissing && !r.Response.Removes(e.Name) {
			continue
		}
		next := markupOf(e.Value[0].Text)
		if len(e.Value) > 1 || e.Value[0].Text == "" || present && !e.Replaces && next != m {
			return unsafeText
		}
		m, present = next, true
	}
	return m
}

// AppendValue appends the value of a placeholder, escaped for the response's final Content-Type.
func (a *FixedResponse) AppendValue(b []byte, value string) []byte {
	switch a.markup {
	case unsafeText:
		return append(b, url.QueryEscape(value)...)
	case htmlMarkup:
		return append(b, html.EscapeString(value)...)
	case jsonMarkup:
		text, err := json.Marshal(value)
		if err != nil {
			return b // no text can fail
		}
		return append(b, text[1:len(text)-1]...)
	}
	return append(b, value...)
}
