package logsend

// rest.go keeps the lines that a collector lacks of a segment, so that the next process does not repeat the others.

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
)

// restSuffix follows the name of a receipt. To 0.12, the file is then the receipt of an unknown origin.
const restSuffix = "@rest"

func (s *Sender) restPath(g *segment, d *destination) string {
	return filepath.Join(s.writer.dir, g.name+"@"+d.Origin+restSuffix)
}

// saveRest may fail, which only makes the next process repeat lines.
func (s *Sender) saveRest(g *segment, d *destination, rest []span) {
	text, _ := json.Marshal(rest) // it has only numbers
	_ = os.WriteFile(s.restPath(g, d), text, 0o600)
}

// loadRest returns nil, which stands for all lines, unless the file is whole.
func (s *Sender) loadRest(g *segment, d *destination) (rest []span) {
	text, err := os.ReadFile(s.restPath(g, d))
	if err != nil || json.Unmarshal(text, &rest) != nil {
		return nil
	}
	return rest
}

// validRest returns rest if it names whole lines, and otherwise a span with all lines.
func validRest(rest []span, lines []byte) []span {
	isInvalid := func(s span) bool {
		return s.From < 0 || s.From >= s.To || s.To > len(lines) ||
			lines[s.To-1] != '\n' || (s.From > 0 && lines[s.From-1] != '\n')
	}
	if len(rest) == 0 || slices.ContainsFunc(rest, isInvalid) {
		return []span{{To: len(lines)}}
	}
	return rest
}
