package policy

// proof.go attaches to a stored response the evidence that its files are unchanged. The evidence stays in memory.

import (
	"sync/atomic"
	"unsafe"
	"weak"

	"edgecdn/internal/filechange"
	"edgecdn/request/route"
)

// A Proof can replace the revalidation of a directory's response. That response depends only on the route, and on the
// paths that were opened. A reload replaces all routes, and so ends all proofs.
type Proof struct {
	Route weak.Pointer[route.Route] // it must not keep a replaced table alive
	Files *filechange.Proof
}

// MayHaveProof reports whether the store has charged p for the memory of a Proof.
func (p *Response) MayHaveProof() bool { return p.ValidatesEachUse() && p.etag != "" }

// Proof returns the latest Proof, or nil.
func (p *Response) Proof() *Proof { return (*Proof)(atomic.LoadPointer(&p.proof)) }

// SetProof replaces the Proof of a response that MayHaveProof.
func (p *Response) SetProof(proof *Proof) { atomic.StorePointer(&p.proof, unsafe.Pointer(proof)) }
