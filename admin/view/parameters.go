package view

import (
	"hash/maphash"
	"math/bits"
	"strings"
)

const (
	parametersPerPathMax  = 6 // per path
	parameterNameMax      = 39
	examinedQueryBytesMax = 2 << 10
)

// KeyRules select the query parameters that are part of the cache key.
type KeyRules interface {
	AppendQuery(dst []byte, rawQuery string) []byte
}

// parameters estimates how many different values each query parameter of a path has.
// It keeps no value, because values may be secrets.
type parameters [parametersPerPathMax]parameter

type parameter struct {
	valueHashBits uint64 // one bit per value hash; 0 in an empty slot
	name          [parameterNameMax]byte
	nameLength    uint8
}

func (all *parameters) add(seed maphash.Seed, query string) {
	random := maphash.String(seed, query)
	for pair := range strings.SplitSeq(query, "&") {
		name, value, _ := strings.Cut(pair, "=")
		if name == "" || len(name) > parameterNameMax {
			continue
		}
		random = bits.RotateLeft64(random, 7)
		if p := all.slotFor(name, random); p != nil {
			p.valueHashBits |= 1 << (maphash.String(seed, value) % 64)
		}
	}
}

// slotFor returns the slot of a name, or nil if there is no space. A new name takes an empty slot, or
// else the slot that random selects, unless that parameter is known to vary.
func (all *parameters) slotFor(name string, random uint64) *parameter {
	for i := range all {
		if p := &all[i]; p.valueHashBits == 0 || string(p.name[:p.nameLength]) == name {
			p.nameLength = uint8(copy(p.name[:], name))
			return p
		}
	}
	p := &all[random%parametersPerPathMax]
	if bits.OnesCount64(p.valueHashBits) > 1 {
		return nil
	}
	p.valueHashBits, p.nameLength = 0, uint8(copy(p.name[:], name))
	return p
}

// mostVaried returns the name of the parameter with the most values, or "" if none has at least
// minValues. A name that recurs with many values is not itself a secret.
func (all *parameters) mostVaried(minValues int) (name string) {
	for i := range all {
		if n := bits.OnesCount64(all[i].valueHashBits); n >= minValues {
			name, minValues = string(all[i].name[:all[i].nameLength]), n+1
		}
	}
	return name
}
