package e2e

// The combination test's tickets. Only the refusal of a full origin may have one.

import (
	"fmt"
	"strings"
)

const ticketCookie = "edge_ticket"

func addTickets(_ dice, s *comboSite) {
	s.origin.add(`tickets: true, concurrency: 2000, lasting: 10000`)
}

func (v *comboVisit) addTicket() {
	if v.site.hasFeature("tickets") && v.visits%3 != 0 {
		v.header.Set("Cookie", strings.TrimPrefix(v.header.Get("Cookie")+"; "+ticketCookie+"="+v.visitor.marker, "; "))
	}
}

// isOverloaded reports whether a full origin refused the request. A fallback may have responded instead.
func (v *comboVisit) isOverloaded(got *comboResponse) bool {
	return v.resource.mayOverload && strings.Contains(fmt.Sprint(got.Header["Proxy-Status"]), "connection_limit_reached")
}

func (v *comboVisit) checkTicket(got *comboResponse, text string) string {
	if !v.isOverloaded(got) || findTicket(text) == "" {
		return findTicket(text)
	}
	v.site.round.coverage.get("ticket").Add(1)
	// A cookie that the login service renews adds "private".
	if c := fmt.Sprint(got.Header["Cache-Control"], got.Header["Cdn-Cache-Control"]); c != "[no-store] []" && c != "[private, no-store] []" {
		return "a ticket that another cache may store"
	}
	if _, twice := v.site.round.oracle.tickets.LoadOrStore(setCookiePair(&got.Response), true); twice {
		return "a ticket that another response had"
	}
	return ""
}

func findTicket(text string) string {
	if strings.Contains(text, ticketCookie) {
		return "a ticket"
	}
	return ""
}
