package view

import (
	"hash/maphash"
	"math/bits"
	"strings"
)

const (
	parametersKept     = 6 // per path
	parameterNameMax   = 39
	queryBytesExamined = 2 << 10
)

// KeyRules select the query parameters that are part of the cache key.
type KeyRules interface {
	AppendQuery(dst []byte, rawQuery string) []byte
}

// parameters estimates how many different values each query parameter of a path has.
// It keeps no value, because values may be secrets.
type parameters [parametersKept]parameter

type parameter struct {
	values uint64 // one bit per value hash; 0 in an empty slot
	name   [parameterNameMax]byte
	length uint8
}

func (all *parameters) add(seed maphash.Seed, query string) {
	random := maphash.String(seed, query)
	for pair := range strings.SplitSeq(query, "&") {
		name, value, _ := strings.Cut(pair, "=")
		if name == "" || len(name) > parameterNameMax {
			continue
		}
		random = bits.RotateLeft64(random, 7)
		if p := all.find(name, random); p != nil {
			p.values |= 1 << (maphash.String(seed, value) % 64)
		}
	}
}

// find returns the slot of a name, or nil if there is no space. A new name takes an empty slot,
// or else the slot that random selects, unless that parameter is known to vary.
func (all *parameters) find(name string, random uint64) *parameter {
	for i := range all {
		if p := &all[i]; p.values == 0 || string(p.name[:p.length]) == name {
			p.length = uint8(copy(p.name[:], name))
			return p
		}
	}
	p := &all[random%parametersKept]
	if bits.OnesCount64(p.values) > 1 {
		return nil
	}
	p.values, p.length = 0, uint8(copy(p.name[:], name))
	return p
}

// mostVaried returns the name of the parameter with the most values, or "" if none has at least
// minValues. A name that recurs with many values is not itself a secret.
func (all *parameters) mostVaried(minValues int) (name string) {
	for i := range all {
		if n := bits.OnesCount64(all[i].values); n >= minValues {
			name, minValues = string(all[i].name[:all[i].length]), n+1
		}
	}
	return name
}
