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
const personalIdle = 15 * time.Second

// byConnection says whether a challenge or credentials are of a scheme that authenticates
// connections.
func byConnection(value string) bool {
	for member := range strings.SplitSeq(value, ",") {
		scheme, _, _ := strings.Cut(strings.Trim(member, " \t"), " ")
		if strings.EqualFold(scheme, "NTLM") || strings.EqualFold(scheme, "Negotiate") {
			return true
		}
	}
	return false
}

// logsIn says whether a request has such credentials.
func logsIn(fields []Field) bool { return anyByConnection(fields, "authorization") }

// challenges says whether a response asks for such credentials, or goes on with them.
func challenges(fields []Field) bool { return anyByConnection(fields, "www-authenticate") }

func anyByConnection(fields []Field, name string) bool {
	for i := range fields {
		if len(fields[i].Name) == len(name) && strings.EqualFold(fields[i].Name, name) && byConnection(fields[i].Value) {
			return true
		}
	}
	return false
}

// login looks at a response whose header has come, and keeps its connection apart if need
// be.
func (x *h1Transaction) login() {
	c := x.conn
	credentials := logsIn(x.request.fields)
	if !c.personal && (credentials || challenges(x.fields)) {
		c.client, c.personal = strings.Clone(x.request.RemoteAddr), true // the request's memory is reused
		x.client.pool.personal.Store(true)
		if c.client != "" && x.client.homes != nil {
			c.home = x.client.homes.enter(c.client, x.client.address)
		}
	}
	if !c.personal {
		return
	}
	c.loggedIn = c.loggedIn || credentials && x.head.Status != 401
	if c.loggedIn {
		x.fields = forOne(x.fields)
	}
}

// forOne says in a response that it is for one user, to every cache.
func forOne(fields []Field) []Field {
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
type homes struct {
	mu sync.Mutex
	at map[string]home // by the client's address and port
}

type home struct {
	address string
	n       int // connections
}

// enter returns what is to be called when the connection is closed.
func (h *homes) enter(client, address string) (leave func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.at == nil {
		h.at = map[string]home{}
	}
	h.at[client] = home{address, h.at[client].n + 1}
	return sync.OnceFunc(func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if at := h.at[client]; at.n > 1 {
			h.at[client] = home{at.address, at.n - 1}
		} else {
			delete(h.at, client)
		}
	})
}

// of returns the endpoint of a client, "" for none.
func (h *homes) of(client string) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.at) == 0 {
		return ""
	}
	return h.at[client].address
}
