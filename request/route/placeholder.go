package route

import (
	"encoding/json"
	"html"
	"net/url"
	"slices"
	"strings"
)

// placeholder.go parses the placeholders in header values and fixed responses. Other braces are literal
// text, because headers such as Report-To contain them.

const (
	headerPrefix   = "header."
	responsePrefix = "response."
)

// requestPlaceholders are valid in every template. responsePlaceholders are valid only in response
// headers and bodies.
var (
	requestPlaceholders  = []string{"client", "scheme", "host", "path", "query", "country", "id"}
	responsePlaceholders = []string{"cache"}
)

// cutPlaceholder splits text at its first placeholder. name is the text between the braces, with header
// names in lower case. ok is false if there is no placeholder.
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
			if !isNamedValue(name) {
				name = strings.ToLower(name)
			}
			return text[:from], name, text[from+end+1:], true
		}
	}
}

func knownPlaceholder(name string, response bool) bool {
	if field, ok := strings.CutPrefix(name, headerPrefix); ok {
		// A header that a placeholder sends to the origin joins the cache key, which the whole Cookie
		// header cannot.
		return isToken(field) && (response || !strings.EqualFold(field, "cookie"))
	}
	if field, ok := strings.CutPrefix(name, responsePrefix); ok {
		return response && isToken(field)
	}
	return isNamedValue(name) || slices.Contains(requestPlaceholders, name) ||
		(response && slices.Contains(responsePlaceholders, name))
}

// HeaderOf returns NAME for a {header.NAME} placeholder, which refers to a request header.
func HeaderOf(placeholder string) (name string, ok bool) {
	return strings.CutPrefix(placeholder, headerPrefix)
}

// ResponseHeaderOf returns NAME for a {response.NAME} placeholder, which refers to a response header.
func ResponseHeaderOf(placeholder string) (name string, ok bool) {
	return strings.CutPrefix(placeholder, responsePrefix)
}

// addPlaceholdersToKey adds to the cache key the request headers, the cookies and the country that placeholders
// send to the origin, because its response may depend on them.
func (r *Route) addPlaceholdersToKey(placeholders []string) {
	for _, name := range placeholders {
		if field, ok := HeaderOf(name); ok {
			r.Key.Headers = sortedLower(append(slices.Clone(r.Key.Headers), field))
		}
		if cookie, ok := strings.CutPrefix(name, cookiePrefix); ok && !r.Cookies.Match(cookie) {
			r.Key.Cookies = append(r.Key.Cookies, cookie)
			slices.Sort(r.Key.Cookies)
			r.Key.Cookies = slices.Compact(r.Key.Cookies)
		}
		r.KeyCountry = r.KeyCountry || name == "country"
		r.CopiesTarget = r.CopiesTarget || name == "path" || name == "query" || IsParameter(name)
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

// FixedResponse is a compiled Respond.
type FixedResponse struct {
	Status int
	Type   string
	Text   Template // escape placeholder values with AppendValue
	// Reason says why the request is refused, if Status is an error.
	Reason string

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
			return b // unreachable: a string always marshals
		}
		return append(b, text[1:len(text)-1]...)
	}
	return append(b, value...)
}
