package store

// Peek returns the object under key from each tier that has it, memory first. It does not count as a
// request, so it affects neither admission nor eviction. The caller must close each result.
func (t *Tiered) Peek(key Key) (found []*Stored) {
	if o, s := t.memory.index.acquire(key); o != nil {
		found = append(found, &s)
	}
	if t.disk != nil && !t.disk.closed.Load() {
		if s, err := t.disk.peek(key); err == nil {
			found = append(found, s)
		}
	}
	return found
}

// peek is refused by a congested directory like a lookup. The miss that follows a refusal peeks before it stores its
// response, and would otherwise wait for the disk after all.
func (d *Disk) peek(key Key) (*Stored, error) {
	if v := d.congestedVolume(key); v != nil {
		return d.openCongestedHeader(v, key, false)
	}
	return d.openNewest(key, false)
}
