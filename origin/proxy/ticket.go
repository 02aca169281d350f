package proxy

// ticket.go gives tickets to the clients that an overloaded origin's queue refuses.

import (
	"math/rand/v2"
	"net/http"
	"strconv"
	"time"

	"edgecdn/internal/ticket"
	"edgecdn/request/message"
)

const (
	// The delay in Refresh grows by a second for each refreshGrowth of the ticket's age, up to
	// refreshSecondsMax. Jitter adds as much again at most.
	refreshGrowth     = 5 * time.Second
	refreshSecondsMax = 10
)

// Ticket returns the ticket that r carries.
func (p *Proxy) Ticket(r *message.Request) ticket.Claim {
	return p.tickets.Claim(r.AffinityCookie(ticket.Cookie))
}

// inviteRetry issues a ticket, unless the client has a valid one, whose age it would lose. For a GET it
// returns the Refresh header.
func (x *Responder) inviteRetry() []message.Field {
	seconds := 1
	if id := x.proxy.Ticket(x.r).Verify(); id != 0 {
		seconds = min(1+max(0, int(id.Age()/refreshGrowth)), refreshSecondsMax)
	} else { // not r.SetCookies: in a subrequest, r is a copy
		http.SetCookie(x.w, x.proxy.tickets.Issue(x.r.Scheme == "https"))
	}
	if x.r.Method != http.MethodGet || x.r.GraphQL != nil { // a GraphQL query may have been a POST
		return nil
	}
	return []message.Field{{"refresh", strconv.Itoa(seconds + rand.IntN(seconds+1))}}
}
