package cachekey

import (
	"strings"

	"edgecdn/cache/compress"
	"edgecdn/message"
)

// AppendVariant appends what makes a primary key a secondary one: the marker's
// salt and the request's values of the fields that it names.
func AppendVariant(b []byte, r *message.Request, salt string, names []string) []byte {
	b = append(append(b, "\nvary"...), salt...)
	for _, name := range names {
		if name == "cookie" && OnlyKeyCookies(r.Route) {
			continue // the origin has seen those of the key alone
		}
		b = appendLine(b, name)
		if name == message.AcceptEncoding {
			b = compress.Accepted(r.Fields).Append(b)
			continue
		}
		b = AppendHeader(b, r, name)
	}
	return b
}

// AppendHeader appends what a field says to whoever selects by it: where the
// route lists values, the first of them that the client asks for.
func AppendHeader(b []byte, r *message.Request, name string) []byte {
	if (name == "host" || name == "x-forwarded-host") && r.Route.Key.Host != nil && !*r.Route.Key.Host {
		b = append(append(b, r.Host...), ' ') // edge sends it, and the key does not have it
	}
	listed, ok := r.Route.Vary[name]
	if !ok {
		return appendValues(b, r.Fields, name)
	}
	if value := FirstListed(r.Fields, name, listed); value != "" {
		b = append(append(b, '='), value...)
	}
	return b
}

// FirstListed returns the first of the listed values that the field asks for by
// name, "" where it asks for none. What a wildcard takes is the origin's choice. A
// language takes its narrower and its wider forms (RFC 4647 3.3.1, 3.4).
func FirstListed(fields []message.Field, name string, listed []string) string {
	for _, value := range listed {
		for i := range fields {
			if fields[i].Name != name {
				continue
			}
			for rest := fields[i].Value; rest != ""; {
				var item string
				item, rest, _ = strings.Cut(rest, ",")
				item, params, _ := strings.Cut(item, ";")
				item = strings.Trim(item, " \t")
				if matchesListed(name, item, value) && !refused(params) {
					return value
				}
			}
		}
	}
	return ""
}

func matchesListed(name, item, value string) bool {
	if strings.EqualFold(item, value) {
		return true
	}
	return name == "accept-language" && (narrows(item, value) || narrows(value, item))
}

// narrows says whether a is a narrower form of b, as de-CH is of de.
func narrows(a, b string) bool {
	return b != "" && len(a) > len(b) && a[len(b)] == '-' && strings.EqualFold(a[:len(b)], b)
}

// refused says whether parameters hold a weight of 0 (RFC 9110 12.4.2).
func refused(params string) bool {
	for params != "" {
		var param string
		param, params, _ = strings.Cut(params, ";")
		if param = strings.Trim(param, " \t"); len(param) > 2 && param[0]|0x20 == 'q' && param[1] == '=' {
			return param[2] == '0' && strings.Trim(param[3:], ".0") == ""
		}
	}
	return false
}
