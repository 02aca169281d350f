// Package measure holds an operator's temporary orders: block a client, close a host for maintenance, or
// bypass its cache. Each is a cluster fact with an expiry. None changes the configuration or the cache.
package measure

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"
	"unicode"

	"edgecdn/internal/authority"
	"edgecdn/internal/typed"
	"edgecdn/internal/unit"
	"edgecdn/request/route"
)

// Kind is what a measure does.
type Kind string

// The kinds, in order of precedence.
const (
	Block       Kind = "block"
	Maintenance Kind = "maintenance"
	Bypass      Kind = "bypass"
)

const (
	durationMax            = 7 * 24 * time.Hour
	patternBytesMax        = 256 // the user agent of a browser has up to about 200
	encodedPatternBytesMax = 602 // leaves room for the other fields in a fact; JSON has six bytes for <
	fieldBytesMax          = 1024
	hostBytesMax           = 253
)

// Target identifies a measure by its kind and the requests that it applies to. An empty field matches all.
type Target struct {
	Kind   Kind   `json:"kind" jsonschema:"enum=block,enum=maintenance,enum=bypass"`
	Host   string `json:"host,omitempty"`   // One name. A block without it applies to all hosts.
	Client string `json:"client,omitempty"` // The address or network to block.
	Agent  string `json:"agent,omitempty"`  // The User-Agent to block; * stands for any text.
}

// Order starts, replaces or ends the measure with its Target.
type Order struct {
	Target
	Except string `json:"except,omitempty"` // An address or network that is exempt.
	For    string `json:"for,omitempty"`    // A duration from 1s to 168h. Required unless end is true.
	End    bool   `json:"end,omitempty"`
}

// Measure is an accepted Order. It is stored and replicated in JSON.
type Measure struct {
	Target
	Except  string    `json:"except,omitempty"` // An address or network that is exempt.
	Expires time.Time `json:"expires"`
	By      string    `json:"by"` // The token's name.
}

// String describes m without its expiry.
func (m Measure) String() string {
	text := string(m.Kind)
	for _, part := range [][2]string{{" %s", m.Client}, {" agent %q", m.Agent}, {" on %s", cmp.Or(m.Host, "all hosts")}, {" except for %s", m.Except}} {
		if part[1] != "" {
			text += fmt.Sprintf(part[0], part[1])
		}
	}
	return text
}

func (t Target) key() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", t.Kind, t.Host, t.Client, t.Agent))
	return fmt.Sprintf("%x", sum[:16])
}

// Parse validates o and returns its measure in canonical form. With End, the measure has expired.
// A mistake in one field is a *typed.Error.
func (o Order) Parse() (Measure, error) {
	host, hostErr := canonicalHost(o.Host, o.Kind != Block)
	client, clientErr := canonicalNetwork("client", o.Client)
	except, exceptErr := canonicalNetwork("except", o.Except)
	agent := cmp.Or(typed.Text(o.Agent), o.Agent)
	if o.End { // release 0.12 kept the spaces around a pattern
		agent = o.Agent
	}
	m := Measure{Target: Target{o.Kind, host, client, agent}, Except: except}
	fieldErr := cmp.Or(hostErr, clientErr, exceptErr, checkAgent(agent))
	switch {
	case o.Kind != Block && o.Kind != Maintenance && o.Kind != Bypass:
		return m, fmt.Errorf("unknown kind %.80q: use block, maintenance or bypass", o.Kind)
	case fieldErr != nil:
		return m, fieldErr
	case o.Kind != Block && client+agent != "":
		return m, errors.New("only a block takes a client or a user agent")
	case o.Kind == Block && (client == "" || strings.HasSuffix(client, "/0")) && strings.Trim(agent, "*") == "":
		const advice = "matches everyone: a block needs an address or a user agent; use maintenance to close a host"
		if client == "" && agent != "" {
			return m, typed.Invalid("agent", agent, advice)
		}
		return m, typed.Invalid("client", client, advice)
	case o.End == (o.For != ""):
		return m, errors.New("give either a duration (--for 1h) or --end")
	case o.End:
		return m, nil
	}
	duration, err := unit.ParseDuration(typed.Text(o.For))
	switch {
	case err != nil:
		return m, typed.Invalid("for", o.For, "is not a duration: give each number a unit, as in 30m or 1h30m")
	case duration < time.Second || duration > durationMax:
		return m, typed.Invalid("for", o.For, "is not a duration from 1s to 168h: lasting rules belong in edge.yaml")
	}
	m.Expires = time.Now().Add(duration).UTC()
	return m, nil
}

func canonicalHost(text string, required bool) (string, error) {
	if text == "" && !required {
		return "", nil
	}
	if err := typed.CheckLength("host", text, fieldBytesMax); err != nil {
		return "", err
	}
	withPort, ok := authority.Parse(typed.Host(text), "https")
	host := authority.WithoutPort(withPort)
	if !ok || host == "" || len(host) > hostBytesMax || strings.Contains(host, "*") {
		return "", typed.Invalid("host", text, "is not a valid host: use one name, such as www.example.com")
	}
	return host, nil
}

func checkAgent(pattern string) error {
	encoded, _ := json.Marshal(pattern) // a string always encodes
	if len(pattern) > patternBytesMax || len(encoded) > encodedPatternBytesMax {
		advice := fmt.Sprintf("is too long: keep at most %d bytes, and use * for the rest", patternBytesMax)
		return typed.Invalid("agent", pattern, advice)
	}
	if strings.ContainsFunc(pattern, func(c rune) bool { return !unicode.IsPrint(c) }) {
		return typed.Invalid("agent", pattern, "must be printable text: use * for the rest")
	}
	return nil
}

// canonicalNetwork refuses a value of only spaces, because an empty one matches every client.
func canonicalNetwork(field, text string) (string, error) {
	if text == "" {
		return "", nil
	}
	if err := typed.CheckLength(field, text, fieldBytesMax); err != nil {
		return "", err
	}
	p, err := typed.Network(field, text)
	if err != nil {
		return "", err
	}
	if !p.IsValid() {
		return "", typed.Invalid(field, text, "has only spaces")
	}
	if problem := route.NetworkProblem(p.String()); problem != "" {
		return "", &typed.Error{Field: field, Problem: problem}
	}
	if p.IsSingleIP() {
		return p.Addr().String(), nil
	}
	return p.String(), nil
}

// network parses an address or a network. For other text, the result contains no address.
func network(text string) netip.Prefix {
	if a, err := netip.ParseAddr(text); err == nil {
		return netip.PrefixFrom(a, a.BitLen())
	}
	p, _ := netip.ParsePrefix(text)
	return p
}
