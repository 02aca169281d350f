package node

import (
	"time"

	"edgecdn/admin/view"
)

// stalledDiskProblems reports that a write to the data directory hangs. stalledSince is zero if none does.
func stalledDiskProblems(stalledSince time.Time) []view.Problem {
	if stalledSince.IsZero() {
		return nil
	}
	const detail = "purges and publishes wait for it; check whether it is frozen or overloaded"
	return []view.Problem{dataDiskStalled.Problem(detail, stalledSince)}
}
