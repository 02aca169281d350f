package publish

import (
	"testing"
	"time"
)

// A version's ID is the hash of its manifest, and nodes that merge the same states must arrive at the same hash.
// So old and new releases have to encode both alike. The values are what release 0.10 computes.
func TestHashesOfManifestAndStateAreStable(t *testing.T) {
	at := time.Date(2027, 1, 4, 0, 0, 0, 0, time.UTC)
	file := File{Path: "index.html", Hash: Hash{1}, Size: 2, UTF8: true}
	everyField := state{
		Format:    stateFormat,
		Versions:  []Version{{ID: Hash{2}, Time: at, Actor: "ci", Files: 1, Bytes: 2, Previous: Hash{3}, Host: "a.test"}},
		Retained:  []retainedFile{{File: file, Until: at}},
		Forgotten: 4,
		Ancestors: []Hash{{5}},
		Names:     []string{"a.test"},
		Vacated:   true,
		History: history{
			Changes:     []changeID{6},
			Floor:       7,
			Activations: map[Hash]activation{{2}: {Change: 6, Minority: true, Conflict: true}},
			Tombstones:  []tombstone{{Change: 6, Minority: true, Files: []fileID{file.id()}}},
			Partial:     true,
		},
	}
	for _, test := range []struct {
		name  string
		index any
		want  string
	}{
		{"manifest", &manifest{Files: []File{file}, SPA: true, Rules: true},
			"101c6a8ea337365ce8f1fca97d5424f3508709722bed34d3ea3928c06ab813ea"},
		{"state", everyField,
			"ab2cd22bc0542ef9a333788761ce029398320eaf2f340b902bfdc63f482e480b"},
	} {
		text, hash, err := encode(test.index)
		if err != nil || hash.String() != test.want {
			t.Errorf(`the %s has the hash %s (%v), want %s: give a new field the tag json:",omitzero": %s`,
				test.name, hash, err, test.want, text)
		}
	}
}
