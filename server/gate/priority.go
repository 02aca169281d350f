package gate

import "strings"

// Priority orders a response relative to the others on its connection (RFC 9218 4).
type Priority struct {
	// Urgency ranges from 0 (most urgent) to 7.
	Urgency uint8
	// Sequential is set if the response is not incremental (no "i" parameter). Such responses are sent
	// one after another within an urgency.
	Sequential bool
}

// DefaultPriority applies if the client sends no priority. It is incremental, so that a large response
// does not delay later ones.
var DefaultPriority = Priority{Urgency: 3}

// ParsePriority parses a Priority header or the value of a PRIORITY_UPDATE frame. It ignores invalid
// members.
func ParsePriority(s string) Priority {
	p := Priority{Urgency: DefaultPriority.Urgency, Sequential: true}
	for len(s) > 0 {
		var member string
		member, s, _ = strings.Cut(s, ",")
		member, _, _ = strings.Cut(strings.Trim(member, " \t"), ";")
		switch {
		case len(member) == 3 && member[:2] == "u=" && '0' <= member[2] && member[2] <= '7':
			p.Urgency = member[2] - '0'
		case member == "i", member == "i=?1":
			p.Sequential = false
		case member == "i=?0":
			p.Sequential = true
		}
	}
	return p
}
