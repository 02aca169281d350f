package cachekey

import (
	"strings"

	"edgecdn/cache/compress"
	"edgecdn/message"
)

// AppendVariant extends a primary key with the Vary marker's salt and r's values of the named headers.
func AppendVariant(b []byte, r *message.Request, salt string, names []string) []byte {
	b = append(append(b, "\nvary"...), salt...)
	for _, name := range names {
		if name == "cookie" && OnlyKeyCookies(r.Route) {
			continue // the origin saw only cookies that are already in the key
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

// AppendHeader appends a request header's value for a key. If the route lists values for the header, it
// appends the first one that the client accepts.
func AppendHeader(b []byte, r *message.Request, name string) []byte {
	if (name == "host" || name == "x-forwarded-host") && r.Route.Key.Host != nil && !*r.Route.Key.Host {
		b = append(append(b, r.Host...), ' ') // the primary key lacks the host; see OriginHost
	}
	listed, ok := r.Route.Vary[name]
	if !ok {
		return appendValues(b, r.Fields, name)
	}
	if value := FirstAcceptedValue(r.Fields, name, listed); value != "" {
		b = append(append(b, '='), value...)
	}
	return b
}

// FirstAcceptedValue returns the first listed value that the header accepts by name, or "". Wildcards
// leave the choice to the origin. A language matches its narrower and wider forms (RFC 4647 3.3.1,
// 3.4).
func FirstAcceptedValue(fields []message.Field, name string, listed []string) string {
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
				if matchesListed(name, item, value) && !hasZeroWeight(params) {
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
	return name == "accept-language" && (isMoreSpecific(item, value) || isMoreSpecific(value, item))
}

// isMoreSpecific reports whether a is a narrower form of b, as de-CH is of de.
func isMoreSpecific(a, b string) bool {
	return b != "" && len(a) > len(b) && a[len(b)] == '-' && strings.EqualFold(a[:len(b)], b)
}

// hasZeroWeight reports whether params contains q=0 (RFC 9110 12.4.2).
func hasZeroWeight(params string) bool {
	for params != "" {
		var param string
		param, params, _ = strings.Cut(params, ";")
		if param = strings.Trim(param, " \t"); len(param) > 2 && param[0]|0x20 == 'q' && param[1] == '=' {
			return param[2] == '0' && strings.Trim(param[3:], ".0") == ""
		}
	}
	return false
}
