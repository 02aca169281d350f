package policy

import "edgecdn/internal/reason"

// A Verdict says whether a response may be stored. The zero value means that it was not judged, and permits nothing.
type Verdict struct {
	judged bool
	why    reason.Reason
}

// NewVerdict returns the verdict for a response that is not stored for this reason, or is storable if that is None.
func NewVerdict(why reason.Reason) Verdict { return Verdict{judged: true, why: why} }

// Reason returns why the body can be stored neither whole nor in slices, or None.
func (v Verdict) Reason() reason.Reason {
	if !v.judged {
		return reason.NoStore
	}
	return v.why
}

// Shareable reports whether the header allows sharing. The body's size, framing or groups may still prevent storing.
func (v Verdict) Shareable() bool {
	return v.judged && (v.why == reason.None || v.why.Has(reason.Shareable))
}
