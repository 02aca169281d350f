package message

// connection.go finds the headers that apply to one connection only (RFC 9110 7.6.1).

import (
	"slices"
	"strings"
)

// IsHopByHop fields belong to one connection (RFC 9110 7.6.1).
func IsHopByHop(name string) bool {
	switch name {
	case "connection", "keep-alive", "proxy-connection", "te", "transfer-encoding", "upgrade",
		"proxy-authenticate", "proxy-authorization", "proxy-authentication-info", "http2-settings":
		return true
	}
	return false
}

// ConnectionNames returns the field names that Connection lists and may: those that
// are for all who pass a message on are none of them (RFC 9110 7.6.1), and whoever
// names them would hide from us what they say.
func ConnectionNames(fields []Field) (names []string) {
	for _, f := range fields {
		if f.Name != "connection" {
			continue
		}
		for name := range strings.SplitSeq(f.Value, ",") {
			name = strings.ToLower(strings.Trim(name, " \t"))
			switch name {
			case "cache-control", "cdn-cache-control", SurrogateControl, "vary", "set-cookie", "via", "cdn-loop", "upgrade":
			default:
				names = append(names, name)
			}
		}
	}
	return names
}

// IsPlainConnection says whether a value of Connection names no field that goes by it, at a
// glance: the rest is looked at closely.
func IsPlainConnection(connection string) bool {
	for _, plain := range []string{"keep-alive", "close", "upgrade", "keep-alive, upgrade"} {
		if strings.EqualFold(connection, plain) {
			return true
		}
	}
	return false
}

// DropConnectionFields takes the fields off a request that Connection lists. They end here, so
// they must not count here: a key made of them would be one for what the origin never
// saw.
func (r *Request) DropConnectionFields() {
	names := ConnectionNames(r.Fields)
	r.Fields = slices.DeleteFunc(r.Fields, func(f Field) bool { return slices.Contains(names, f.Name) && !r.Route.IsCopied(f.Name) })
}
