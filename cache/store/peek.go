package store

// Peek returns the object under key from each tier that has it, memory first. It does not count as a
// request, so it affects neither admission nor eviction. The caller must close each result.
func (t *Tiered) Peek(key Key) (found []*Stored) {
	if o, s := t.memory.index.acquire(key); o != nil {
		found = append(found, &s)
	}
	if t.disk != nil && !t.disk.closed.Load() {
		if s, err := t.disk.openNewest(key, false); err == nil {
			found = append(found, s)
		}
	}
	return found
}
