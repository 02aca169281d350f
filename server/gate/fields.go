package gate

// fields.go lets a handler, such as the cache, pass the final header as a list. This avoids building an
// http.Header that would only be converted back to a list.

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"edgecdn/request/message"
)

var _ message.FieldWriter = (*response)(nil)

// WriteFields implements message.FieldWriter.
func (w *response) WriteFields(status int, fields []message.Field) {
	if w.wroteHeader || w.hijackedConn != nil {
		return
	}
	if len(w.header) > 0 || len(w.x.Request.SetCookies) > 0 || status < 200 || status > 999 || w.body.tooLong() {
		for _, f := range fields {
			name := canonicalName(f.Name)
			w.Header()[name] = append(w.Header()[name], f.Value)
		}
		w.WriteHeader(status)
		return
	}
	x := w.x
	w.wroteHeader, x.Status, x.TimeToFirstByte = true, status, time.Since(x.start)
	w.framing = Framing{Length: -1, Bodyless: x.Request.Method == http.MethodHead || !bodyAllowed(status)}
	dated := false
	w.fields = slices.DeleteFunc(fields, func(f message.Field) bool {
		switch f.Name {
		case "content-length":
			if n, err := strconv.ParseInt(f.Value, 10, 64); err == nil && n >= 0 && status != http.StatusNoContent {
				w.framing.Length = n
			}
			return true
		case "connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade":
			return true // the same names as in isFramingField
		case "date":
			dated = true
		case "strict-transport-security":
			return x.HSTS() != ""
		case "alt-svc":
			return x.listener.AltSvc != ""
		}
		return !httpguts.ValidHeaderFieldName(f.Name)
	})
	w.fields = x.Request.ClearPrefetches(x.appendID(w.fields))
	x.RedirectsToItself = x.Request.RedirectsToItself(status, w.fields)
	if !dated {
		w.fields = append(w.fields, message.Field{Name: "date", Value: time.Now().UTC().Format(http.TimeFormat)}) // RFC 9110 6.6.1
	}
	if x.listener.AltSvc != "" {
		w.fields = append(w.fields, message.Field{Name: "alt-svc", Value: x.listener.AltSvc})
	}
	if hsts := x.HSTS(); hsts != "" {
		w.fields = append(w.fields, message.Field{Name: "strict-transport-security", Value: hsts})
	}
	slices.SortStableFunc(w.fields, func(a, b message.Field) int { return strings.Compare(a.Name, b.Name) })
}
