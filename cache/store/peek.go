package store

// Peek returns what each tier has under key, memory first. It does not count as a request,
// so it changes nothing about what is kept or evicted. The caller closes all.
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
