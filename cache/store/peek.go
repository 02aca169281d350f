package store

import "errors"

// Peek returns the object under key from each tier that has it, memory first. It does not count as a
// request, so it affects neither admission nor eviction. The caller must close each result. unreadable
// reports that the disk may have the object, but is too slow or has failed.
func (t *Tiered) Peek(key Key) (found []*Stored, unreadable bool) {
	if s := t.PeekMemory(key); s != nil {
		found = append(found, s)
	}
	if t.disk == nil || t.disk.closed.Load() {
		return found, false
	}
	s, err := t.disk.peek(key)
	if err != nil {
		return found, errors.Is(err, ErrBroken)
	}
	return append(found, s), false
}

// PeekMemory is Peek for the memory tier alone. It returns nil if that lacks the object.
func (t *Tiered) PeekMemory(key Key) *Stored {
	if o, s := t.memory.index.acquire(key); o != nil {
		return &s
	}
	return nil
}

// peek is refused by a congested directory like a lookup. The miss that follows a refusal peeks before it stores its
// response, and would otherwise wait for the disk after all.
func (d *Disk) peek(key Key) (*Stored, error) {
	if v := d.congestedVolume(key); v != nil {
		return d.openCongestedHeader(v, key, false)
	}
	return d.openNewest(key, false)
}
