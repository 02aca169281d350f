package purge

// legacy_urls.go makes nodes of the first release purge the same responses as this one. They compare
// URLs and prefixes byte by byte, and match a URL only with its exact scheme and query. While such a
// node is in the cluster, the other spellings of the targets are logged first, as separate purges. A
// node that has reached the original purge therefore has them all.

import (
	"context"
	"slices"
	"strings"

	"edgecdn/cache/purged"
	"edgecdn/internal/authority"
)

const urlVariantsReason = "other spellings of the purge that follows, for nodes of the first release"

// purgeURLVariants purges the spellings of r's targets that nodes of the first release would miss.
func (s *Replicator) purgeURLVariants(ctx context.Context, r *Request) error {
	s.mu.Lock()
	wanted := s.mesh != nil && s.machine.hasFirstReleasePeer()
	s.mu.Unlock()
	if !wanted {
		return nil
	}
	part := Request{Kind: r.Kind, Soft: r.Soft, Actor: r.Actor, Reason: urlVariantsReason}
	size := 0
	flush := func() error {
		_, err := s.log.Purge(ctx, part)
		part.Targets, size = nil, 0
		return err
	}
	for i := range r.Targets {
		for _, t := range urlEncodingVariants(&r.Targets[i]) {
			if len(part.Targets) == r.Kind.Max() || size+len(t.Name) > EntryBytesMax/2 {
				if err := flush(); err != nil {
					return err
				}
			}
			part.Targets, size = append(part.Targets, t), size+len(t.Name)+hostBytesMax
		}
	}
	if len(part.Targets) == 0 {
		return nil
	}
	return flush()
}

func (m *machine) hasFirstReleasePeer() bool {
	for _, p := range m.peers {
		if p.FirstRelease && p.isMember() {
			return true
		}
	}
	return false
}

// urlEncodingVariants returns the other forms of a target that clients and publishing software use:
// escapes in lower case and an escaped "~". For a URL it adds the other scheme and the form without a
// query.
func urlEncodingVariants(t *Target) (all []Target) {
	names, schemes := []string{t.Name}, []string{t.Scheme}
	switch t.Kind {
	case purged.URL:
		schemes = []string{"http", "https"}
		if path, _, has := strings.Cut(t.Name, "?"); has {
			names = append(names, path)
		}
	case purged.Prefix:
	default:
		return nil
	}
	for _, name := range slices.Clone(names) {
		if strings.Contains(name, "~") {
			names = append(names, strings.ReplaceAll(name, "~", "%7E"))
		}
	}
	for _, name := range slices.Clone(names) {
		if lower := lowerEscapes(name); lower != name {
			names = append(names, lower)
		}
	}
	for _, scheme := range schemes {
		host := t.Host
		if t.Kind == purged.URL {
			host, _ = authority.Parse(t.Host, scheme)
		}
		for _, name := range names {
			if other := (Target{Kind: t.Kind, Scheme: scheme, Host: host, Name: name}); other != *t {
				all = append(all, other)
			}
		}
	}
	return all
}

func lowerEscapes(name string) string {
	b := []byte(name)
	for i := 0; i+2 < len(b); i++ {
		if b[i] == '%' {
			copy(b[i+1:], strings.ToLower(string(b[i+1:i+3])))
			i += 2
		}
	}
	return string(b)
}
