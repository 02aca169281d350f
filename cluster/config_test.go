package cluster

import (
	"slices"
	"testing"
)

// Certificates on demand use the public addresses of a single node too.
func TestPublicAddressesAreValidatedWithoutACluster(t *testing.T) {
	var got []string
	cfg := Config{Public: []string{"203.0.113.7", "www.example.com"}}
	cfg.Validate(func(path, _ string) { got = append(got, path) })
	if want := []string{"public[1]"}; !slices.Equal(got, want) {
		t.Errorf("problems at %v, want %v", got, want)
	}
}
