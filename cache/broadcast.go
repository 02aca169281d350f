package cache

import (
	"sync"
)

// broadcast wakes all goroutines that wait for a change. It allocates only when one waits.
type broadcast struct {
	mu     sync.Mutex
	waitCh chan struct{}
}

// waitChan returns a channel that the next wake closes.
func (b *broadcast) waitChan() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.waitCh == nil {
		b.waitCh = make(chan struct{})
	}
	return b.waitCh
}

func (b *broadcast) wake() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.waitCh != nil {
		close(b.waitCh)
		b.waitCh = nil
	}
}
