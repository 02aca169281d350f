package cluster

// Facts are the replicated cluster state that operators set: a few small entries, identical on all
// nodes.

import (
	"errors"
	"time"
)

// FactKind is the type of a fact.
type FactKind uint8

// Kinds of facts. The values are part of the wire format.
const (
	// KindOut takes a node or a site out of service: out of DNS answers and of URL ownership. The key
	// is node/NAME or site/NAME.
	KindOut FactKind = iota + 1
	// KindTXT is a TXT record for the built-in DNS server. The key is the record's name, a space and a
	// suffix that is unique within that name. The value is the text.
	KindTXT
	// KindGone declares a node permanently gone, so that other nodes stop waiting for it. The key is
	// its name.
	KindGone
	// KindRevoked revokes an admin token. The key is the token's SHA-256 in hexadecimal.
	KindRevoked
	// KindPublished names the current state of a published site. The key is its host.
	KindPublished
	// KindMeasure is a temporary measure. The key is a hash of its target, and the value is JSON. After its end the value has no expiry, or is empty.
	KindMeasure
	// KindNotified is a problem that the webhook was told of. The key is a hash of its summary; the value is JSON, or empty after its end.
	KindNotified
	// KindServiceWorker says that a browser has requested a service worker. The key is a configured host's first name.
	KindServiceWorker
)

// Fact is one entry of the replicated cluster state.
type Fact struct {
	Kind    FactKind
	Key     string
	Value   []byte
	Time    time.Time // when it was written, by Node's clock; always later than the fact it replaces
	Node    string    // the node that wrote it
	Expires time.Time // zero means never
	deleted bool      // a tombstone
}

// Limits on facts.
const (
	FactsMax          = 4096
	FactsBytesMax     = 1 << 20 // total size
	FactKeyBytesMax   = 255
	FactValueBytesMax = 1 << 10
)

// ErrTooManyFacts means that the limit on the number or total size of facts is reached.
var ErrTooManyFacts = errors.New("cluster: the cluster state has too many entries: delete some")

// NodeOutOfServiceKey returns the KindOut key for a node.
func NodeOutOfServiceKey(name string) string { return "node/" + name }

// SiteOutOfServiceKey returns the KindOut key for a site.
func SiteOutOfServiceKey(name string) string { return "site/" + name }
