// Package typed reads what people type or paste into the dashboard's forms and the commands: values with spaces
// around them, lists, addresses, and URLs as a browser shows them. Each error names its field.
package typed

import (
	"fmt"
	"net/netip"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/net/idna"

	"edgecdn/internal/textfile"
)

// Error is a mistake in one field.
type Error struct {
	Field string
	// Problem is a sentence that begins with the quoted value, so that it can also stand beside the field.
	Problem string
}

func (e *Error) Error() string { return e.Field + " " + e.Problem }

// Invalid returns an Error. predicate continues a sentence about the value, as in "is not a number".
func Invalid(field, value, predicate string) error {
	const shownMax = 80
	if utf8.RuneCountInString(value) > shownMax {
		value = fmt.Sprintf("%.*s…", shownMax/2, value)
	}
	return &Error{field, fmt.Sprintf("%q %s", value, predicate)}
}

// Text removes the spaces and invisible characters around a value.
func Text(value string) string { return textfile.Trim(value) }

// CheckLength returns an Error if value has more than bytesMax bytes.
func CheckLength(field, value string, bytesMax int) error {
	if len(value) <= bytesMax {
		return nil
	}
	return Invalid(field, value, fmt.Sprintf("is too long: it has %d bytes, and the limit is %d", len(value), bytesMax))
}

// List splits a list of words at commas, semicolons and spaces.
func List(value string) []string {
	return strings.FieldsFunc(Text(value), func(c rune) bool { return c == ',' || c == ';' || unicode.IsSpace(c) })
}

// Address reads one IP address, which may be in brackets. It is zero if the value is empty.
func Address(field, value string) (netip.Addr, error) {
	value = Text(value)
	if value == "" {
		return netip.Addr{}, nil
	}
	if address, err := netip.ParseAddr(strings.Trim(value, "[]")); err == nil {
		return address.Unmap(), nil
	}
	if network, err := netip.ParsePrefix(value); err == nil {
		return netip.Addr{}, Invalid(field, value, "is a network: use one address, such as "+network.Addr().String())
	}
	return netip.Addr{}, Invalid(field, value, "is not a valid address: use a form such as 192.0.2.7 or 2001:db8::1")
}

// Network reads a network or one address. It is zero if the value is empty.
func Network(field, value string) (netip.Prefix, error) {
	value = Text(value)
	if address, err := Address(field, value); err == nil {
		return netip.PrefixFrom(address, address.BitLen()), nil
	}
	network, err := netip.ParsePrefix(value)
	if err != nil {
		const advice = "is not a valid address or network: use a form such as 192.0.2.7, 192.0.2.0/24 or 2001:db8::/32"
		return netip.Prefix{}, Invalid(field, value, advice)
	}
	return network, nil
}

// URL has the parts of a URL as a client would send them. They may still be invalid.
type URL struct {
	Scheme    string // in lower case, or "" if none was typed
	Authority string
	Target    string // "" if nothing follows the authority
}

// SplitURL reads a URL with or without a scheme. It drops the fragment.
func SplitURL(value string) (u URL) {
	rest, _, _ := strings.Cut(Text(value), "#")
	if scheme, after, ok := strings.Cut(rest, "://"); ok && !strings.ContainsAny(scheme, "/?") {
		u.Scheme = strings.ToLower(scheme)
		rest = after
	}
	end := strings.IndexAny(rest+"/", "/?")
	u.Authority = asciiAuthority(rest[:end])
	u.Target = escape(rest[end:])
	return u
}

// Host reads a host name, which may have been copied with a scheme and a final slash. It leaves any other URL
// as it is, for the caller to refuse.
func Host(value string) string {
	u := SplitURL(value)
	if !u.IsHTTP() || (u.Target != "" && u.Target != "/") || u.Authority == "" || strings.Contains(value, "#") {
		return Text(value)
	}
	return u.Authority
}

// IsHTTP reports whether the scheme is http, https or missing.
func (u URL) IsHTTP() bool { return u.Scheme == "" || u.Scheme == "http" || u.Scheme == "https" }

// Path reads a path, which may have a query.
func Path(value string) string { return escape(Text(value)) }

// asciiAuthority encodes an international name as browsers do.
func asciiAuthority(authority string) string {
	if !strings.ContainsFunc(authority, func(c rune) bool { return c > unicode.MaxASCII }) {
		return strings.ToLower(authority)
	}
	name, _, _ := strings.Cut(authority, ":")
	encoded, err := idna.Lookup.ToASCII(name)
	if err != nil || !utf8.ValidString(name) {
		return authority
	}
	return encoded + authority[len(name):]
}

// escape percent-encodes spaces, control characters and non-ASCII bytes, as clients do.
func escape(target string) string {
	var b []byte
	for _, c := range []byte(target) {
		if c <= ' ' || c > '~' {
			b = fmt.Appendf(b, "%%%02X", c)
		} else {
			b = append(b, c)
		}
	}
	return string(b)
}
