package origin

// login.go keeps connections apart on which a client logs in. NTLM and Negotiate
// authenticate a connection, not a request: whoever is given it next would be taken for
// that client (RFC 4559 6). From the first challenge on it belongs to the client, and what
// comes over it once he is logged in is for him alone.

import (
	httpmessage "edgecdn/message"

	"strings"
	"sync"
	"time"
)

// personalIdle bounds how long such a connection rests: later the address and port of
// its client may be another's.
const pinnedIdleTimeout = 15 * time.Second

// byConnection says whether a challenge or credentials are of a scheme that authenticates
// connections.
func isConnectionAuth(value string) bool {
	for member := range strings.SplitSeq(value, ",") {
		scheme, _, _ := strings.Cut(strings.Trim(member, " \t"), " ")
		if strings.EqualFold(scheme, "NTLM") || strings.EqualFold(scheme, "Negotiate") {
			return true
		}
	}
	return false
}

// logsIn says whether a request has such credentials.
func hasConnectionCredentials(fields []Field) bool { return hasConnectionAuth(fields, "authorization") }

// challenges says whether a response asks for such credentials, or goes on with them.
func hasConnectionChallenge(fields []Field) bool {
	return hasConnectionAuth(fields, "www-authenticate")
}

func hasConnectionAuth(fields []Field, name string) bool {
	for i := range fields {
		if len(fields[i].Name) == len(name) && strings.EqualFold(fields[i].Name, name) && isConnectionAuth(fields[i].Value) {
			return true
		}
	}
	return false
}

// login looks at a response whose header has come, and keeps its connection apart if need
// be.
func (x *h1Transaction) trackLogin() {
	c := x.conn
	credentials := hasConnectionCredentials(x.request.fields)
	if !c.pinned && (credentials || hasConnectionChallenge(x.fields)) {
		c.client, c.pinned = strings.Clone(x.request.RemoteAddr), true // the request's memory is reused
		x.client.pool.hasPinned.Store(true)
		if c.client != "" && x.client.logins != nil {
			c.onClose = x.client.logins.register(c.client, x.client.address)
		}
	}
	if !c.pinned {
		return
	}
	c.loggedIn = c.loggedIn || credentials && x.head.Status != 401
	if c.loggedIn {
		x.fields = markPrivate(x.fields)
	}
}

// forOne says in a response that it is for one user, to every cache.
func markPrivate(fields []Field) []Field {
	kept := fields[:0]
	for _, f := range fields {
		if f.Name != "cdn-cache-control" && f.Name != "surrogate-control" {
			kept = append(kept, f)
		}
	}
	return append(kept, Field{"cache-control", "private"}, Field{"cache-control", httpmessage.LoginDirective})
}

// homes knows at which endpoint a client is logging in, or has: his next request must go
// there, too. It has an entry for each such connection at most.
type loginTable struct {
	mu       sync.Mutex
	byClient map[string]loginEntry // by the client's address and port
}

type loginEntry struct {
	address string
	conns   int // connections
}

// enter returns what is to be called when the connection is closed.
func (h *loginTable) register(client, address string) (unregister func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.byClient == nil {
		h.byClient = map[string]loginEntry{}
	}
	h.byClient[client] = loginEntry{address, h.byClient[client].conns + 1}
	return sync.OnceFunc(func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if entry := h.byClient[client]; entry.conns > 1 {
			h.byClient[client] = loginEntry{entry.address, entry.conns - 1}
		} else {
			delete(h.byClient, client)
		}
	})
}

// of returns the endpoint of a client, "" for none.
func (h *loginTable) endpointFor(client string) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.byClient) == 0 {
		return ""
	}
	return h.byClient[client].address
}
