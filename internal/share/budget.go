package share

import "sync"

// Budget divides a resource of the node among origins. The parameter most of its methods is the largest amount that
// one origin can get. The whole resource is an eighth larger, so that other origins still get some of it.
// The zero value is ready, and safe for concurrent use.
type Budget struct {
	mu     sync.Mutex
	ledger Ledger[string]
}

// Take gives an origin amount more if its share allows that, and reports whether it did.
func (b *Budget) Take(origin string, amount, most int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	fits := b.fits(origin, amount, most)
	if fits {
		b.ledger.Take(Holder[string]{Group: origin}, amount)
	}
	return fits
}

// Fits reports whether Take would succeed.
func (b *Budget) Fits(origin string, amount, most int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.fits(origin, amount, most)
}

func (b *Budget) fits(origin string, amount, most int) bool {
	return b.ledger.Check(Holder[string]{Group: origin}, amount, LimitFor(most)) == Allowed
}

// Add records that an origin holds amount more, whatever its share.
func (b *Budget) Add(origin string, amount int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ledger.Take(Holder[string]{Group: origin}, amount)
}

// Release undoes Take or Add.
func (b *Budget) Release(origin string, amount int) { b.Add(origin, -amount) }

// HeldBy returns what an origin holds.
func (b *Budget) HeldBy(origin string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.ledger.HeldByGroup(origin)
}

// HasSpare reports whether an origin can afford optional work: it holds at most half of most, and no more than is free.
func (b *Budget) HasSpare(origin string, most int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.ledger.HeldByGroup(origin) <= min(most/2, LimitFor(most)-b.ledger.Used())
}
