package admin

// What the purge API needs of the node.

import (
	"context"
	"strings"

	"edgecdn/purge"
)

// Purges forgets what operators name: a purge.Spread. Its methods may be called from
// many goroutines at once.
type Purges interface {
	// Purge returns when the purge is durable and applied on this node. A request
	// whose Key was used before by the same Actor gives the receipt of that purge
	// and changes nothing.
	Purge(ctx context.Context, r purge.Request) (purge.Receipt, error)
	// DryRun tells what Purge would do; the receipt has counts and no ID.
	DryRun(ctx context.Context, r purge.Request) (purge.Receipt, error)
	// Receipt returns that of a purge that is still known.
	Receipt(ctx context.Context, id purge.ID) (purge.Receipt, bool)
	// List returns up to limit receipts from the newest to the oldest, of purges
	// older than the one named before (zero for the newest).
	List(ctx context.Context, before purge.ID, limit int) []purge.Receipt
	// Watch sends a receipt when a purge is made and whenever its State changes,
	// until ctx ends; then, or when the watcher does not keep up, it closes the
	// channel.
	Watch(ctx context.Context) <-chan purge.Receipt
	// Counts is Receipt with what the purge has met on the other nodes, as far as they
	// say so within a second.
	Counts(ctx context.Context, id purge.ID) (purge.Receipt, bool)
	// Wait returns when the purge is in force on every node that it concerns, or with
	// ctx's error.
	Wait(ctx context.Context, id purge.ID) (purge.Receipt, error)
}

// FieldError says what is wrong with a field of a request's JSON.
type FieldError struct {
	// Field is a path such as urls[3] or groups.host, "" for the whole.
	Field  string `json:"field"`
	Detail string `json:"detail"`
}

// FieldErrors is everything that is wrong with a request.
type FieldErrors []FieldError

func (e FieldErrors) Error() string {
	all := make([]string, len(e))
	for i, f := range e {
		all[i] = strings.TrimPrefix(f.Field+": "+f.Detail, ": ")
	}
	return strings.Join(all, "; ")
}
