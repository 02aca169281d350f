// Package measure holds an operator's temporary orders: block a client, close a host for maintenance, or
// bypass its cache. Each is a cluster fact with an expiry. None changes the configuration or the cache.
package measure

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"
	"unicode"

	"edgecdn/internal/authority"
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
	durationMax     = 7 * 24 * time.Hour
	patternBytesMax = 100
	hostBytesMax    = 253
)

// Target identifies a measure by its kind and the requests that it applies to. An empty field matches all.
type Target struct {
	Kind   Kind   `json:"kind"`
	Host   string `json:"host,omitempty"`
	Client string `json:"client,omitempty"` // an address or network
	Agent  string `json:"agent,omitempty"`  // a pattern for User-Agent
}

// Order starts, replaces or ends the measure with its Target.
type Order struct {
	Target
	Except string `json:"except,omitempty"` // an address or network that is exempt
	For    string `json:"for,omitempty"`
	End    bool   `json:"end,omitempty"`
}

// Measure is an accepted Order. It is stored and replicated in JSON.
type Measure struct {
	Target
	Except  string    `json:"except,omitempty"`
	Expires time.Time `json:"expires"`
	By      string    `json:"by"` // the token's name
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
func (o Order) Parse() (Measure, error) {
	host, hostOK := authority.Parse(o.Host, "https")
	client, clientErr := canonicalNetwork(o.Client)
	except, exceptErr := canonicalNetwork(o.Except)
	m := Measure{Target: Target{o.Kind, authority.WithoutPort(host), client, o.Agent}, Except: except}
	duration, durationErr := unit.ParseDuration(o.For)
	switch {
	case o.Kind != Block && o.Kind != Maintenance && o.Kind != Bypass:
		return m, fmt.Errorf("unknown kind %.80q: use block, maintenance or bypass", o.Kind)
	case (o.Host != "" || o.Kind != Block) && (!hostOK || m.Host == "" || len(m.Host) > hostBytesMax || strings.Contains(host, "*")):
		return m, fmt.Errorf("%.80q is not a valid host: use one name, such as www.example.com", o.Host)
	case clientErr != nil || exceptErr != nil:
		return m, cmp.Or(clientErr, exceptErr)
	case o.Kind != Block && o.Client+o.Agent != "":
		return m, errors.New("only a block takes a client or a user agent")
	case o.Kind == Block && (client == "" || strings.HasSuffix(client, "/0")) && strings.Trim(o.Agent, "*") == "":
		return m, errors.New("a block needs an address or a user agent that does not match everyone: use maintenance to close a host")
	case len(o.Agent) > patternBytesMax || strings.ContainsFunc(o.Agent, func(c rune) bool { return !unicode.IsPrint(c) }):
		return m, fmt.Errorf("the user agent must be at most %d bytes of printable text: use * for the rest", patternBytesMax)
	case o.End == (o.For != ""):
		return m, errors.New("give either a duration (--for 1h) or --end")
	case o.End:
		return m, nil
	case durationErr != nil:
		return m, fmt.Errorf("%.80q is not a duration: give each number a unit, as in 30m or 1h30m", o.For)
	case duration < time.Second || duration > durationMax:
		return m, fmt.Errorf("%.80q is not a duration from 1s to 168h: lasting rules belong in edge.yaml", o.For)
	}
	m.Expires = time.Now().Add(duration).UTC()
	return m, nil
}

func canonicalNetwork(text string) (string, error) {
	if text == "" {
		return "", nil
	}
	if problem := route.NetworkProblem(text); problem != "" {
		return "", errors.New(problem)
	}
	p := network(text)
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
