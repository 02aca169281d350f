package store

import (
	"errors"
	"fmt"
)

// This file finds, opens and freshens the objects of one volume.

// sliceFingerprint returns the fingerprint of slice number n of a fill.
func sliceFingerprint(fill uint64, n int) uint64 {
	x := fill + uint64(n)*0x9E3779B97F4A7C15
	x = (x ^ x>>30) * 0xBF58476D1CE4E5B9
	x = (x ^ x>>27) * 0x94D049BB133111EB
	return x ^ x>>31
}

func fingerprintOf(h Hash) uint64 { return h.Hi }

// lookup reads the head of the object under key. If it is for a request, it counts a hit and prefetches the start
// of the body. The caller must release the returned segment.
func (v *volume) lookup(key Key, forRequest bool) (*segment, slotWord, *objectHead, error) {
	fingerprint := fingerprintOf(key.Hash)
	word := v.index.get(fingerprint)
	for range 3 {
		if word == 0 || word&slotSlice != 0 {
			return nil, 0, nil, ErrNotFound
		}
		seg := v.segments.at(word.pos())
		if seg == nil {
			// The segment has been reclaimed, so the record has moved or was evicted.
			if was := word; v.index.get(fingerprint) == was {
				v.index.removeAt(fingerprint, was.pos())
			}
			word = v.index.get(fingerprint)
			continue
		}
		h, err := v.readObject(seg, word, key, forRequest)
		if err != nil {
			seg.release()
			return nil, 0, nil, err
		}
		if forRequest {
			v.index.touch(fingerprint)
		}
		return seg, word, h, nil
	}
	return nil, 0, nil, ErrNotFound
}

// readObject reads the head of the object under key. If that needs the device and withBody is set, the same
// request to the device brings the start of the body.
func (v *volume) readObject(seg *segment, word slotWord, key Key, withBody bool) (*objectHead, error) {
	e := headExtent(seg, word)
	if withBody { // only prefetched, so that a bad sector in the body does not fail the head
		e.prefetchBytes = min(bodyStartBytes, int64(word.recordUnits())*unitBytes-e.n)
	}
	if err := v.reader.loadWithTimeout(e); err != nil {
		return nil, fmt.Errorf("disk: read header: %w: %w", ErrNotFound, err)
	}
	h, err := v.loadObject(seg, fingerprintOf(key.Hash), word)
	if err != nil {
		return nil, fmt.Errorf("disk: read header: %w: %w", ErrNotFound, err)
	}
	if h.hash != key.Hash || h.key != key.Text {
		v.stats.collisions.Add(1)
		return nil, ErrNotFound
	}
	return h, nil
}

// loadObject reads an object's head. If that is damaged, it removes the object and returns errChecksum.
func (v *volume) loadObject(seg *segment, fingerprint uint64, word slotWord) (h *objectHead, err error) {
	p, rest, err := v.reader.readHead(headExtent(seg, word))
	if err == nil {
		h, err = decodeObject(p, rest)
	}
	if errors.Is(err, errNoRecord) || errors.Is(err, errBodyPartMissing) {
		v.removeDamaged(fingerprint, word)
		return nil, errChecksum
	}
	return h, err
}

// openBody returns the body of an object whose head was read from seg. It takes over the caller's
// reference to seg.
func (v *volume) openBody(seg *segment, word slotWord, h *objectHead) (*diskBody, error) {
	b := &diskBody{volume: v, length: h.meta.Length, pieceBytes: sliceMax}
	if h.fillID != 0 {
		seg.release()
		b.pieceBytes = int64(h.sliceBytes)
		v.findSlices(b, h.fillID)
		return b, nil
	}
	off := int64(unitOf(word.pos()))*unitBytes + int64(h.headBytes)
	if h.flags&flagExternalBody != 0 {
		seg.release()
		if seg = v.segmentOfAddress(h.bodyAddress); seg == nil {
			v.index.removeAt(fingerprintOf(h.hash), word.pos())
			return nil, ErrNotFound
		}
		off = int64(h.bodyAddress & (1<<addressBits - 1))
	}
	b.pieces = []*bodyPiece{{seg: seg, off: off, fingerprint: fingerprintOf(h.hash), indexWord: word, checksums: h.checksums}}
	return b, nil
}

func (v *volume) segmentOfAddress(address uint64) *segment {
	id := address >> addressBits
	seg := v.segments.at(positionOf(id, 0))
	if seg != nil && seg.id != id {
		seg.release()
		return nil
	}
	return seg
}

// findSlices looks up the slices of a body, and pins the segments of those that exist.
func (v *volume) findSlices(b *diskBody, fill uint64) {
	n := int((b.length + b.pieceBytes - 1) / b.pieceBytes)
	backing := make([]bodyPiece, n)
	b.pieces = make([]*bodyPiece, n)
	for i := range backing {
		pc := &backing[i]
		pc.fillID, pc.sliceNumber = fill, i
		pc.fingerprint = sliceFingerprint(fill, i)
		pc.indexWord = v.index.get(pc.fingerprint)
		if pc.indexWord&slotSlice != 0 {
			pc.seg = v.segments.at(pc.indexWord.pos())
			pc.off = sliceOffset(pc.indexWord.pos(), b.pieceLength(i))
		}
		b.pieces[i] = pc
	}
}

// sliceOffset returns the offset in its segment of the body of the slice record at pos.
func sliceOffset(pos uint64, length int64) int64 {
	return int64(unitOf(pos))*unitBytes + sliceHeadFixedBytes + 4*int64(blocksOf(length))
}

// freshen appends a new head for the object, which refers to the existing body.
func (v *volume) freshen(key Key, meta Meta) error {
	for range 3 {
		seg, word, old, err := v.lookup(key, false)
		if err != nil {
			return err
		}
		err = v.freshenFrom(seg, word, old, meta)
		seg.release()
		if !errors.Is(err, errIndexEntryChanged) {
			return err
		}
	}
	return ErrNotFound
}

func (v *volume) freshenFrom(seg *segment, word slotWord, old *objectHead, meta Meta) error {
	h := &objectHead{
		recordPrefix: recordPrefix{hash: old.hash}, meta: meta, key: old.key,
		fillID: old.fillID, sliceBytes: old.sliceBytes, checksums: old.checksums, bodyAddress: old.bodyAddress,
	}
	h.meta.Length = old.meta.Length
	if h.fillID == 0 && h.meta.Length > 0 {
		h.flags = flagExternalBody
		if old.flags&flagExternalBody == 0 {
			h.bodyAddress = seg.id<<addressBits | uint64(unitOf(word.pos())*unitBytes+old.headBytes)
		}
		bodySeg := v.segmentOfAddress(h.bodyAddress)
		if bodySeg == nil {
			return ErrNotFound
		}
		defer bodySeg.release()
	}
	head, err := encodeObject(h)
	if err != nil {
		return err
	}
	hitBits := word & (hitMask << hitShift)
	newSeg, _, err := v.put(&recordWrite{
		head: head, prefix: &h.recordPrefix, fingerprint: fingerprintOf(h.hash), expectedIndexWord: word, flags: hitBits,
		holder: holderOf(meta.Origin),
	})
	if err != nil {
		return err
	}
	newSeg.release()
	return nil
}
