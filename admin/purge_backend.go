package admin

// purge_backend.go declares the interface that the purge API requires from the node.

import (
	"context"
	"strings"

	"edgecdn/purge"
)

// Purges performs purges and returns their receipts. It is implemented by *purge.Replicator, and must
// be safe for concurrent use.
type Purges interface {
	// Purge returns once the purge is durable and applied on this node. If the same Actor has used Key
	// before, it returns the earlier purge's receipt and changes nothing.
	Purge(ctx context.Context, r purge.Request) (purge.Receipt, error)
	// DryRun reports what Purge would do. The receipt has counts but no ID.
	DryRun(ctx context.Context, r purge.Request) (purge.Receipt, error)
	// Receipt returns the receipt of a purge, if the node still has it.
	Receipt(ctx context.Context, id purge.ID) (purge.Receipt, bool)
	// List returns up to limit receipts older than before, newest first. If before is zero, it starts
	// with the newest. Unless actor is "", it skips the purges of other actors.
	List(ctx context.Context, actor string, before purge.ID, limit int) []purge.Receipt
	// Watch sends a receipt when a purge is created and whenever its State changes. It closes the
	// channel when ctx ends or the receiver falls behind.
	Watch(ctx context.Context) <-chan purge.Receipt
	// Counts is like Receipt, but adds the match counts of the other nodes that respond within a
	// second.
	Counts(ctx context.Context, id purge.ID) (purge.Receipt, bool)
	// Wait blocks until every affected node has applied the purge, or fails when ctx ends.
	Wait(ctx context.Context, id purge.ID) (purge.Receipt, error)
}

// FieldError describes an invalid JSON field or query parameter of a request.
type FieldError struct {
	// Path in the JSON body, such as urls[3] or groups.host; empty for the whole body.
	Field  string `json:"field"`
	Detail string `json:"detail"` // What is wrong with the field.
}

// FieldErrors lists the invalid fields of a request.
type FieldErrors []FieldError

func (e FieldErrors) Error() string {
	all := make([]string, len(e))
	for i, f := range e {
		all[i] = strings.TrimPrefix(f.Field+": "+f.Detail, ": ")
	}
	return strings.Join(all, "; ")
}
