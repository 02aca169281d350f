package cache

// rules.go applies the operator's rules for header fields, and fills in what their values
// and texts say of a request.

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"edgecdn/route"
)

// setRules applies the rules to a message for the origin. target is what it is asked for.
func setRules(fields []Field, r *Request, target string, asIs bool) []Field {
	rules := &r.Route.Request
	if !rules.Any() {
		return fields
	}
	if !asIs && !*r.Route.Key.Host { // all names share the response, so no client may choose {host}
		r = new(*r)
		r.Host = r.Route.Host
	}
	if len(rules.Remove) > 0 {
		fields = slices.DeleteFunc(fields, func(f Field) bool { return rules.Removes(f.Name) })
	}
	for _, e := range r.Route.RequestEdits() {
		if e.Replaces {
			fields = drop(fields, e.Name)
		}
		if _, there := fieldValue(fields, e.Name); there && e.IfMissing {
			continue
		}
		if len(e.Value) == 1 {
			fields = append(fields, Field{e.Name, e.Value[0].Text})
		} else if value := r.appendFilled(nil, e.Value, target, nil, appendText); len(value) > 0 {
			fields = append(fields, Field{e.Name, text(value)})
		}
	}
	return fields
}

// ApplyRules applies the rules of the request's route to the fields of a response for the
// client, in place. Values are valid until the request is reset.
func ApplyRules(fields []Field, r *Request) []Field {
	rules := &r.Route.Response
	if !rules.Any() {
		return fields
	}
	n := len(fields) // what came: placeholders speak of it, even of what is removed
	edits := r.Route.ResponseEdits()
	for _, e := range edits {
		if e.IfMissing {
			if _, there := fieldValue(fields[:n], e.Name); there && !rules.Removes(e.Name) {
				continue
			}
		}
		if at := len(r.values); len(e.Value) == 1 {
			fields = append(fields, Field{e.Name, e.Value[0].Text})
		} else if r.values = r.appendFilled(r.values, e.Value, r.Target, fields[:n], appendText); len(r.values) > at {
			fields = append(fields, Field{e.Name, text(r.values[at:])})
		}
	}
	kept := fields[:0]
	for _, f := range fields[:n] {
		if !replaces(edits, f.Name) && (len(rules.Remove) == 0 || !rules.Removes(f.Name)) {
			kept = append(kept, f)
		}
	}
	return append(kept, fields[n:]...)
}

func replaces(edits []route.Edit, name string) bool {
	for i := range edits {
		if edits[i].Replaces && edits[i].Name == name {
			return true
		}
	}
	return false
}

// tellClients puts what the route has clients told of a response in the place of what it
// says itself. They count from now: for them the edge has made it.
func (r *Request) tellClients(fields []Field, status int, contentType string, stored bool) []Field {
	control := clientControl(r, status, contentType, fields, stored)
	if control == "" {
		return fields
	}
	fields = slices.DeleteFunc(fields, func(f Field) bool {
		switch f.Name {
		case "cache-control", "expires", "pragma", "age", "date":
			return true
		}
		return false
	})
	at := len(r.values)
	r.values = time.Now().UTC().AppendFormat(r.values, http.TimeFormat)
	return append(fields, Field{"cache-control", control}, Field{"date", text(r.values[at:])})
}

// AnswerText returns the body of an answer of the edge's own.
func (r *Request) AnswerText(a *route.Answer) string {
	if len(a.Text) == 1 {
		return a.Text[0].Text
	}
	return text(r.appendFilled(nil, a.Text, r.Target, nil, a.AppendValue))
}

func appendText(b []byte, value string) []byte { return append(b, value...) }

// appendFilled appends a text with the values of its placeholders, each by add.
func (r *Request) appendFilled(b []byte, template route.Template, target string, response []Field, add func([]byte, string) []byte) []byte {
	for _, part := range template {
		b = append(b, part.Text...)
		switch part.Placeholder {
		case "":
		case "client":
			b = r.Client.Addr().Unmap().WithZone("").AppendTo(b)
		default:
			b = add(b, r.said(part.Placeholder, target, response))
		}
	}
	return b
}

// said is what a placeholder but that of the client stands for.
func (r *Request) said(name, target string, response []Field) string {
	path, query := splitTarget(target)
	switch name {
	case "scheme":
		return r.Scheme
	case "host":
		return r.Host
	case "path":
		return path
	case "query":
		return query
	case "country":
		return r.Country
	case "id":
		return r.Trace.ID()
	case "cache":
		return r.Outcome.Token()
	}
	value := ""
	if field, ok := route.HeaderOf(name); ok {
		value, _ = r.Field(field)
	} else if field, ok := route.ResponseOf(name); ok {
		value, _ = fieldValue(response, field)
	}
	return strings.Trim(value, " \t")
}
