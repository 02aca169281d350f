package admin

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strconv"
)

// problem is an RFC 9457 error response. Its type is omitted and defaults to about:blank, so Title is
// the status text (RFC 9457 4.2.1).
type problem struct {
	Title  string `json:"title"`            // The status code's reason phrase.
	Status int    `json:"status"`           // The status.
	Detail string `json:"detail,omitempty"` // What is wrong, and how to fix it.
	// The invalid fields, at most 21.
	Errors []FieldError `json:"errors,omitempty" jsonschema:"maxItems=21"`
}

func writeProblem(w http.ResponseWriter, status int, detail string) {
	writeBody(w, status, "application/problem+json", problem{Title: http.StatusText(status), Status: status, Detail: detail})
}

// writeFieldProblem writes a problem that lists the invalid fields of the request.
func writeFieldProblem(w http.ResponseWriter, status int, detail string, fields ...FieldError) {
	writeBody(w, status, "application/problem+json", problem{http.StatusText(status), status, detail, fields})
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	writeBody(w, status, "application/json", v)
}

// writeBody writes v as JSON. It encodes into a buffer first, so that an encoding error results in a
// 500 instead of a partial response.
func writeBody(w http.ResponseWriter, status int, mediaType string, v any) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetIndent("", "  ")
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		status, mediaType = http.StatusInternalServerError, "application/problem+json"
		b.Reset()
		b.WriteString(`{"title":"Internal Server Error","status":500,"detail":"cannot encode the response as JSON"}`)
	}
	h := w.Header()
	h.Set("Content-Type", mediaType)
	h.Set("Content-Length", strconv.Itoa(b.Len()))
	w.WriteHeader(status)
	w.Write(b.Bytes()) // fails only if the client has disconnected
}
