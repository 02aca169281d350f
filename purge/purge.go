package purge

// purge.go takes purges in: what they may name, and their way to the log.

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"edgecdn/cache/purged"
)

// Request is a purge that is asked for.
type Request struct {
	Kind Kind
	// Targets are of that kind, at most Kind.Max, as Kind.Parse returns them; none of All.
	Targets []Target
	// Soft makes stale; else it is as if nothing had been stored.
	Soft   bool
	Actor  string // who asks; at most 256 bytes
	Reason string // for people; at most ReasonBytesMax
	// Key is the idempotency key, "" for none; those of different actors differ.
	Key string
}

// Purge forgets what r names and returns when that is durable. Errors: ErrInvalid,
// ErrKeyReused, ErrBusy, ErrFull and ErrClosed, upon which nothing was done;
// ErrNotDurable; and ErrUnknown where ctx ended first.
func (l *Log) Purge(ctx context.Context, r Request) (Receipt, error) {
	all, err := r.purges()
	if err != nil {
		l.stats.Invalid.Add(1)
		return Receipt{}, err
	}
	p := &pendingPurge{done: make(chan struct{})}
	p.entry = Entry{Time: time.Now().Truncate(time.Millisecond).UTC(), Actor: r.Actor, Reason: r.Reason, Purges: all, Key: hashKey(r.Actor, r.Key)}
	p.entry.Fingerprint = r.fingerprint()
	p.entry.setSoftPurgeTimes()
	p.raw = appendEntry(nil, &p.entry)
	if len(p.raw) > EntryBytesMax {
		l.stats.Invalid.Add(1)
		return Receipt{}, fmt.Errorf("%w: the targets take %d bytes and the limit is %d: split the purge", ErrInvalid, len(p.raw), EntryBytesMax)
	}
	earlier, err := l.applyAndQueue(ctx, p)
	if err != nil {
		return Receipt{}, err
	}
	if earlier != nil {
		return l.duplicateReceipt(ctx, earlier, p)
	}
	select { // Run may be at work already
	case l.wake <- struct{}{}:
	default:
	}
	return l.wait(ctx, p)
}

func (l *Log) wait(ctx context.Context, p *pendingPurge) (Receipt, error) {
	select {
	case <-p.done:
	case <-ctx.Done():
		return Receipt{}, fmt.Errorf("%w: %w", ErrUnconfirmed, ctx.Err())
	}
	if p.err != nil {
		return Receipt{}, p.err
	}
	if r, ok := l.committedReceipt(p); ok {
		return r, nil
	}
	return Receipt{}, ErrNotDurable // cannot be: settle made it known
}

// known returns the receipt of a purge that has just got into the log.
func (l *Log) committedReceipt(p *pendingPurge) (Receipt, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i, ok := l.find(p.entry.ID)
	if !ok {
		return Receipt{}, false
	}
	return l.receipt(&l.index[i], p.entry), true
}

// repeat answers with the purge that the same idempotency key made before.
func (l *Log) duplicateReceipt(ctx context.Context, u *keyUse, p *pendingPurge) (Receipt, error) {
	if u.pending != nil {
		return l.wait(ctx, u.pending)
	}
	if r, ok := l.Receipt(u.id); ok {
		return r, nil
	}
	// It has left the log, so it is swept; it named the same.
	e := p.entry
	e.ID, e.Time = u.id, time.UnixMilli(u.time).UTC()
	r := receiptOf(&e)
	r.State, r.Nodes = Swept, []Node{{Name: l.cfg.Node, State: Swept, At: e.Time}}
	return r, nil
}

// take takes a purge in, or returns the use that its idempotency key was put to
// before.
func (l *Log) applyAndQueue(ctx context.Context, p *pendingPurge) (earlier *keyUse, err error) {
	if earlier, err = l.admit(p); earlier != nil || err != nil {
		return earlier, err
	}
	// One after the other, so that the log has them in the order of the cache.
	// Before they are written: who reads the answer must not find what is purged,
	// and the cache says with which order. It may wait for its sweep meanwhile.
	if err := l.acquireApplyLock(ctx); err != nil {
		l.stats.Busy.Add(1)
		l.finishBatch([]*pendingPurge{p}, err)
		return nil, err
	}
	order, err := l.applier.Purge(p.entry.Purges)
	l.mu.Lock()
	if err == nil && !l.closed {
		p.entry.Order, p.appliedAt = order, time.Now().UnixMilli()
		if p.from != fromPeer {
			p.entry.ID = l.nextID(p.entry.Time)
		}
		l.queue = append(l.queue, p)
	} else if err == nil {
		err = ErrNotDurable
	}
	l.mu.Unlock()
	<-l.applyLock
	if err == nil {
		return nil, nil
	}
	if errors.Is(err, purged.ErrFull) {
		l.stats.Full.Add(1)
		err = fmt.Errorf("%w: %w", ErrFull, err)
	}
	l.finishBatch([]*pendingPurge{p}, err)
	return nil, err
}

// lockApplying waits for its turn, not for long: those before may each wait for the
// sweep.
func (l *Log) acquireApplyLock(ctx context.Context) error {
	select {
	case l.applyLock <- struct{}{}:
		return nil
	default:
	}
	ctx, cancel := context.WithTimeout(ctx, l.tuning.applyWait)
	defer cancel()
	select {
	case l.applyLock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ErrBusy
	}
}

// admit says whether there is room for a purge, and takes it.
func (l *Log) admit(p *pendingPurge) (earlier *keyUse, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := p.entry.Time
	if p.entry.Key != [16]byte{} && p.from == fromOperator { // what others took stands
		l.keys.expire(now, &l.tuning)
		if u := l.keys.uses[p.entry.Key]; u != nil {
			if u.fingerprint != p.entry.Fingerprint {
				l.stats.KeysReused.Add(1)
				return nil, ErrKeyReused
			}
			l.stats.Repeated.Add(1)
			again := *u
			return &again, nil
		}
	}
	waiting := int(l.stats.Pending.Load())
	switch {
	case l.closed || l.applier == nil:
		return nil, ErrClosed
	case waiting >= l.tuning.pendingMax || l.pendingBytes+len(p.raw) > l.tuning.pendingBytesMax:
		l.stats.Busy.Add(1)
		return nil, ErrBusy
	case l.unswept()+waiting >= l.tuning.unsweptMax, l.stats.Bytes.Load()+int64(l.pendingBytes+len(p.raw)) > l.tuning.logBytes:
		l.stats.Full.Add(1)
		return nil, ErrFull
	}
	l.pendingBytes += len(p.raw)
	l.stats.Pending.Add(1)
	if p.from == fromOperator {
		l.unnumbered++
	}
	if p.entry.Key != [16]byte{} && l.keys.uses[p.entry.Key] == nil {
		l.keys.add(p.entry.Key, &keyUse{fingerprint: p.entry.Fingerprint, pending: p}, now, &l.tuning, &l.stats)
	}
	return nil, nil
}

// identify makes an ID after all others of this log: the time, a count of those
// with the same time, and 62 random bits (RFC 9562 6.2, method 1). A clock that
// goes back makes it go on from the last. Log.mu is held.
func (l *Log) nextID(now time.Time) ID {
	const counterBits = 12
	stamp := uint64(now.UnixMilli()) << counterBits
	last := binary.BigEndian.Uint64(l.lastID[:])
	stamp = max(stamp, (last>>16<<counterBits|last&(1<<counterBits-1))+1)
	var id ID
	binary.BigEndian.PutUint64(id[:], stamp>>counterBits<<16|7<<counterBits|stamp&(1<<counterBits-1))
	l.tuning.random(id[8:])
	id[8] = id[8]&0x3f | 0x80
	l.lastID = id
	return id
}

// DryRun tells what Purge would do: the receipt has counts and no ID.
func (l *Log) DryRun(ctx context.Context, r Request) (Receipt, error) {
	all, err := r.purges()
	if err != nil {
		l.stats.Invalid.Add(1)
		return Receipt{}, err
	}
	l.mu.Lock()
	apply := l.applier
	l.mu.Unlock()
	if apply == nil {
		return Receipt{}, ErrClosed
	}
	receipt := receiptOf(&Entry{Time: time.Now().Truncate(time.Millisecond).UTC(), Actor: r.Actor, Reason: r.Reason, Purges: all})
	receipt.DryRun, receipt.State, receipt.Entry, receipt.Nodes = true, Pending, EntryAt{}, []Node{}
	if receipt.Counts, err = apply.CountPurge(ctx, all); err != nil {
		return receipt, fmt.Errorf("purge: count: %w", err)
	}
	return receipt, nil
}
