package cache

// variants.go stores the variants of a target and counts them: vary.go says which they are.

import (
	"errors"

	"edgecdn/cache/cachekey"
	"edgecdn/cache/policy"
	"edgecdn/cache/store"
	"edgecdn/message"
)

// chooseKey returns the key to store p under. Where it varies, the target's
// marker is written first and the fill can be joined by its variant.
func (f *fill) chooseKey(p *policy.Response) string {
	names, _ := policy.VaryNames(p.Fields()) // "*" was turned away
	marker := f.found.marker
	if len(names) == 0 && marker == nil {
		return f.found.key
	}
	if len(names) == 0 {
		return f.found.primary // replaces the marker: any request is answered
	}
	if f.found.resp == nil || !marker.Covers(names) {
		f.countVariant(names)
		return f.variant
	}
	f.setVariant(marker)
	return f.variant
}

// setVariant lets others join by the key that marker gives the response.
func (f *fill) setVariant(marker *policy.Response) {
	f.variant, f.varies = string(appendVariant([]byte(f.found.primary), f.request, marker)), marker
	f.cache.register(f, f.variant)
}

// countVariant notes in the target's marker that there is one more variant, by names. Where
// there is no such marker, or it has too many, the target starts afresh with a new one:
// those that are wanted come back, the rest is gone.
func (f *fill) countVariant(names []string) {
	c := f.cache
	lock := c.target(f.found.primary)
	lock.Lock()
	defer lock.Unlock()
	var marker *policy.Response // the one in force: others may have counted since f began
	if current, _ := c.openLive(f.found.primary); current != nil {
		if marker = current.Value().(*policy.Response); marker.VaryBy() == nil {
			marker = nil
		}
		current.Close()
	}
	known := marker.Covers(names)
	switch {
	case known && marker.Variants() < policy.VariantsMax:
		marker = marker.WithVariant()
	case known:
		c.stats.VariantsReset.Add(1)
		marker, known = policy.MergeMarker(nil, marker.VaryBy()), false
	default:
		marker = policy.MergeMarker(marker, names)
	}
	f.setVariant(marker) // before anybody can know of it
	meta := f.markerMeta(marker)
	if f.outdated(&meta) {
		return // what is stored under it stays out of reach
	}
	if err := c.storeMarker(c.store.Hasher().Key(f.found.primary), meta, known); err != nil {
		c.stats.StoreErrors.Add(1)
	}
}

// storeMarker stores a marker; known: in the place of one with the same salt.
func (c *Cache) storeMarker(key store.Key, meta store.Meta, known bool) error {
	if known {
		if err := c.store.Freshen(key, meta); !errors.Is(err, store.ErrNotFound) {
			return err
		}
	}
	writer, err := c.store.Create(key, meta)
	if err != nil {
		return err
	}
	defer writer.Abort()
	stored, err := writer.Commit(meta)
	if err == nil {
		stored.Close()
	}
	return err
}

// endless is the KeepUntil of what others lead to and outlives none of them.
const endless = 1 << 62

// markerMeta is the meta of a marker: it does not age.
func (f *fill) markerMeta(marker *policy.Response) store.Meta {
	meta := f.meta(marker, 0)
	meta.FreshUntil, meta.KeepUntil = endless, endless
	return meta
}

// appendVariant turns a primary key into the key of the variant that r selects.
func appendVariant(key []byte, r *message.Request, marker *policy.Response) []byte {
	return cachekey.AppendVariant(key, r, marker.Salt(), marker.VaryBy())
}
