package publish

// States written by release c12f149, which have ancestors but no history.

import "slices"

// legacyHistory stands in for the history of such a state. It includes all earlier changes.
func legacyHistory(h Head, versions []Version) history {
	past := history{Changes: []changeID{h.Time}, Floor: h.Time, Activations: map[Hash]activation{}}
	for i, version := range versions {
		past.Activations[version.ID] = activation{Change: h.Time - int64(i)}
	}
	return past
}

func (v *snapshot) isLegacy() bool { return v.History.Floor == v.head.Time }

// forkedFrom reports whether the ancestors prove that v was not built on an earlier state.
func (v *snapshot) forkedFrom(earlier *snapshot) bool {
	shared := func(h Hash) bool { return h == Hash{} || slices.Contains(earlier.Ancestors, h) }
	return earlier.head != Head{} && v.head != earlier.head &&
		!slices.Contains(v.Ancestors, earlier.head.State) && slices.ContainsFunc(v.Ancestors, shared)
}

// asFork returns the legacy state v with a history that includes of other only the versions
// that both list, and what is dated before v's last forget.
func (v *snapshot) asFork(other *snapshot) *snapshot {
	fork := *v
	fork.History = legacyHistory(v.head, v.Versions)
	fork.History.Floor = v.Forgotten
	for i, version := range v.Versions {
		active, shared := other.History.Activations[version.ID]
		switch {
		case i == 0:
			continue
		case shared:
		case version.Time.UnixNano() <= other.Forgotten && other.Forgotten > v.Forgotten:
			active = activation{} // every state includes this change, so other has dropped the version
		default:
			active = fork.History.Activations[version.ID]
		}
		fork.History.Activations[version.ID] = active
		fork.History.add(active.Change)
	}
	return &fork
}
