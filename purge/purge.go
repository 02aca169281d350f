package purge

// purge.go admits purge requests, applies them and queues them for the log.

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"edgecdn/cache/purged"
	"edgecdn/internal/share"
)

// Request describes a purge to perform.
type Request struct {
	Kind Kind
	// Targets are results of Kind.Parse, at most Kind.Max of them. All takes no targets.
	Targets []Target
	// Soft marks the matching responses stale instead of removing them.
	Soft   bool
	Actor  string // the requester's name; at most 256 bytes
	Reason string // free text; at most ReasonBytesMax
	// Key is the idempotency key, or "" for none. Each actor has its own keys.
	Key string
}

// Purge invalidates r's targets, and returns once the purge is durable. After ErrInvalid, ErrKeyReused,
// ErrBusy, ErrFull or ErrClosed, nothing was purged. After ErrNotDurable, or ErrUnconfirmed if ctx
// ended first, the purge was applied but may not be durable.
func (l *Log) Purge(ctx context.Context, r Request) (Receipt, error) {
	all, err := r.validatedPurges()
	if err != nil {
		l.stats.Invalid.Add(1)
		return Receipt{}, err
	}
	p := &pendingPurge{done: make(chan struct{})}
	p.entry = Entry{Time: time.Now().Truncate(time.Millisecond).UTC(), Actor: r.Actor, Reason: r.Reason, Purges: all, Key: hashKey(r.Actor, r.Key)}
	p.entry.Fingerprint = r.fingerprint()
	p.entry.setSoftPurgeTimes()
	p.rawEntry = appendEntry(nil, &p.entry)
	if len(p.rawEntry) > EntryBytesMax {
		l.stats.Invalid.Add(1)
		return Receipt{}, fmt.Errorf("%w: the targets take %d bytes and the limit is %d: split the purge", ErrInvalid, len(p.rawEntry), EntryBytesMax)
	}
	earlier, err := l.applyAndQueue(ctx, p)
	if err != nil {
		return Receipt{}, err
	}
	if earlier != nil {
		return l.duplicateReceipt(ctx, earlier, p)
	}
	select { // a wakeup may already be pending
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
	return Receipt{}, ErrNotDurable // should not happen: write has indexed the entry
}

func (l *Log) committedReceipt(p *pendingPurge) (Receipt, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i, ok := l.find(p.entry.ID)
	if !ok {
		return Receipt{}, false
	}
	return l.receipt(&l.index[i], p.entry), true
}

// duplicateReceipt returns the receipt of the earlier purge with the same idempotency key.
func (l *Log) duplicateReceipt(ctx context.Context, u *keyUse, p *pendingPurge) (Receipt, error) {
	if u.pending != nil {
		return l.wait(ctx, u.pending)
	}
	if r, ok := l.Receipt(u.id); ok {
		return r, nil
	}
	// The entry was trimmed, so it is swept. Its targets were the same as this request's.
	e := p.entry
	e.ID, e.Time = u.id, time.UnixMilli(u.time).UTC()
	r := receiptOf(&e)
	r.State, r.Nodes = Swept, []Node{{Name: l.cfg.Node, State: Swept, At: e.Time}}
	return r, nil
}

// applyAndQueue admits a purge, applies it to the cache and queues it for the log. If its idempotency
// key was used before, it returns that use instead.
func (l *Log) applyAndQueue(ctx context.Context, p *pendingPurge) (earlier *keyUse, err error) {
	p.usage = usageOf(&p.entry, len(p.rawEntry))
	if earlier, err = l.admit(p); earlier != nil || err != nil {
		return earlier, err
	}
	// Apply purges one at a time, so that the log lists them in the cache's order. Apply before
	// writing: the entry needs the order that the cache assigns, and a client that has the response
	// must not find purged content.
	if err := l.acquireSpace(ctx, p); err != nil {
		l.finishBatch([]*pendingPurge{p}, err)
		return nil, err
	}
	if p.submittedBy == fromOperator {
		l.mu.Lock()
		l.unwrittenOwnPurges++
		p.inBarrier = true
		l.mu.Unlock()
	}
	order, err := l.cache.Purge(p.entry.Purges)
	l.mu.Lock()
	if err == nil && !l.closed {
		p.entry.Order, p.appliedAt = order, time.Now().UnixMilli()
		if p.submittedBy != fromPeer {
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
		err = l.fullError()
	}
	l.finishBatch([]*pendingPurge{p}, err)
	return nil, err
}

// acquireApplyLock takes applyLock or returns ErrBusy.
func (l *Log) acquireApplyLock(ctx context.Context) error {
	select {
	case l.applyLock <- struct{}{}:
		return nil
	default:
	}
	ctx, cancel := context.WithTimeout(ctx, l.tuning.applyLockTimeout)
	defer cancel()
	select {
	case l.applyLock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ErrBusy
	}
}

// admit checks the idempotency key and the limits, and reserves capacity for the purge.
func (l *Log) admit(p *pendingPurge) (earlier *keyUse, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := p.entry.Time
	if p.entry.Key != [16]byte{} && p.submittedBy == fromOperator { // never reject a purge that a peer has accepted
		l.idempotencyKeys.expire(now, &l.tuning)
		if u := cmp.Or(l.idempotencyKeys.uses[p.entry.Key], l.kept.keyUse(p.entry.Key, now.Add(-l.tuning.keyTTL))); u != nil {
			if u.fingerprint != p.entry.Fingerprint {
				l.stats.KeysReused.Add(1)
				return nil, ErrKeyReused
			}
			l.stats.Repeated.Add(1)
			again := *u
			return &again, nil
		}
	}
	entries := l.countUnsweptEntries() + int(l.stats.Pending.Load())
	bytes := l.stats.Bytes.Load() + int64(l.pendingBytes+len(p.rawEntry))
	queueVerdict := l.checkQueue(p)
	switch {
	case l.closed || l.cache == nil:
		return nil, ErrClosed
	case queueVerdict != share.Allowed:
		l.stats.Busy.Add(1)
		l.stats.Shares.CountRefusal(queueVerdict, "")
		return nil, ErrBusy
	// acquireSpace stops operators long before these limits.
	case entries >= acceptedLimitFactor*l.tuning.unsweptEntriesMax, bytes > acceptedLimitFactor*l.tuning.logBytes:
		l.stats.Full.Add(1)
		return nil, l.fullError()
	}
	l.pendingBytes += len(p.rawEntry)
	l.stats.Pending.Add(1)
	if p.submittedBy == fromOperator {
		l.queueShares.Take(l.queueSlots(p))
	}
	if p.entry.Key != [16]byte{} && l.idempotencyKeys.uses[p.entry.Key] == nil {
		use := &keyUse{actor: p.usage.holder.Client, fingerprint: p.entry.Fingerprint, pending: p}
		l.idempotencyKeys.add(p.entry.Key, use, now, &l.tuning, &l.stats)
	}
	return nil, nil
}

// checkQueue returns whether p may wait for the log. Peers' purges take no slots from operators. Log.mu is held.
func (l *Log) checkQueue(p *pendingPurge) share.Verdict {
	if p.submittedBy == fromOperator {
		holder, slots := l.queueSlots(p)
		return l.queueShares.Check(holder, slots, l.tuning.pendingMax)
	}
	tooMany := l.stats.Pending.Load() >= int64(acceptedLimitFactor*l.tuning.pendingMax)
	if tooMany || l.pendingBytes+len(p.rawEntry) > acceptedLimitFactor*l.tuning.pendingBytesMax {
		return share.Full
	}
	return share.Allowed
}

// nextID returns an ID above all that this node has generated. It consists of the time, a counter
// within the millisecond and 62 random bits (RFC 9562 6.2, method 1). If the clock goes back, it counts
// on from the last ID. Log.mu is held.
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

// DryRun reports what Purge would match. The receipt has counts but no ID.
func (l *Log) DryRun(ctx context.Context, r Request) (Receipt, error) {
	all, err := r.validatedPurges()
	if err != nil {
		l.stats.Invalid.Add(1)
		return Receipt{}, err
	}
	l.mu.Lock()
	apply := l.cache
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
