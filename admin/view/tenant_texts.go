package view

// tenant_texts.go lists the texts that a token for some hosts may read. A text comes from any node, release or stored
// day, and may name an origin or a file. So a new text stays hidden until it is added here.

import (
	"cmp"
	"regexp"
	"strings"

	"edgecdn/internal/reason"
)

// tenantCauses has patterns for the causes that package reason does not describe.
var tenantCauses = []string{
	// Recorded requests.
	Reason(clientGaveUp), `edge bypass is active for this host`, bypassIsSet, `concurrent requests share each fetch`,
	`revalidated for each request`, `fresh for only \d+ s`,
	`\d+ or more different query strings: (?:\S+ varies most; )?see cache\.key\.query`,
	// The error types of RFC 9209.
	`proxy (?:internal|configuration) error`, `destination (?:not found|unavailable|ip unroutable)`,
	`dns (?:error|timeout)`, `connection (?:refused|terminated|limit reached|(?:read |write )?timeout)`,
	`tls (?:protocol error|certificate error|alert received)`, `http (?:request error|upgrade failed|protocol error)`,
	`http response (?:incomplete|header section size|transfer coding|timeout)`,
	// The node's own responses.
	`response from a rule`, `redirect to \S+`, `address not allowed`, `method not allowed`, `ambiguous path`,
	`too many (?:requests|concurrent requests|password checks are waiting)`, `temporarily blocked`,
	`down for maintenance`, `a password is required`, `wrong user name or password`, `the link has expired`,
	`the signature is missing or wrong`, `a file of this site cannot be used`, `nothing is served under this path`,
	`this host (?:is not served here|needs its own connection)`, `only cached pages are prefetched`,
	`this host requires a client certificate: (?:use https|open a new connection with its name as SNI)`,
	`the (?:header|request body) is longer than [\d.]+ ?\w+`, `the server is low on memory`,
	`not allowed in TLS early data: retry after the handshake`,
	// Explanations.
	`not stored; the cause is not known, because no recent GET is recorded`,
	`not stored; the client of the last GET gave up before the response`,
	`not stored now, although the response to the last GET could be cached`,
	`redirected to itself before the last purge; request it again to check`,
	`redirect loop \(the last response redirects to this same URL\)`,
	`no answer`, `left`, `unreachable`, `older version`, `concurrency limit reached`,
}

// tenantCause matches a cause that a tenant may read. One of its groups has the part to show.
var tenantCause = regexp.MustCompile(tenantCausePattern())

func tenantCausePattern() string {
	whole := strings.Join(tenantCauses, "|")
	for r := range reason.All {
		whole += "|" + regexp.QuoteMeta(Reason(r.String()))
	}
	return `^(?:(` + whole + `)$|(` + bypassIsSet + `) at |(not authorised) by origin )`
}

var (
	// reasonParts matches any line. Its groups are what precedes the cause, the cause, and what follows it.
	reasonParts = regexp.MustCompile(`^((?:not stored last time \()?(?:status \d+(?:, )?)?)(.*?)` +
		`((?: \((?:Vary:|cookie|header) [^()]*\))?(?:\)?, [\dhms]+ ago)?(?:, as seen on \S+)?)$`)

	tenantAction = regexp.MustCompile(`^(serves from cache|serves stale, then revalidates|responds with \d+ itself|` +
		`(?:revalidates with|fetches from) (?:the origin|node \S+)|unknown)` +
		`(?:( if the password is correct)|( if origin .* allows the request))?$`)

	tenantNote = regexp.MustCompile(`^(?:` + regexp.QuoteMeta(RedirectLoopNote) +
		`|a copy is stored for \S+; http and https are cached separately` +
		`|(recent requests with the (?:cookie|header) \S+ did not get this copy: )(.*))$`)
)

// ReasonForTenant returns what a token for some hosts may read of a text that says why a request was no hit.
func ReasonForTenant(text string) string {
	parts := reasonParts.FindStringSubmatch(text)
	if parts == nil {
		return Hidden
	}
	before, cause, after := parts[1], parts[2], parts[3]
	if shown := tenantCause.FindStringSubmatch(cause); shown != nil {
		return before + cmp.Or(shown[1:]...) + after
	}
	return before + hide(cause) + after
}

func actionForTenant(text string) string {
	parts := tenantAction.FindStringSubmatch(text)
	if parts == nil {
		return hide(text)
	}
	action, ifPassword, ifLogin := parts[1], parts[2], parts[3]
	if ifLogin != "" {
		return action + " if the login service allows the request"
	}
	return action + ifPassword
}

func noteForTenant(text string) string {
	parts := tenantNote.FindStringSubmatch(text)
	if parts == nil {
		return ""
	}
	if start, cause := parts[1], parts[2]; start != "" {
		return start + ReasonForTenant(cause)
	}
	return text
}

// imageForTenant omits the error of a failed conversion, which may name the node's files. The other texts about an
// image describe only the stored response.
func imageForTenant(text string) string {
	const failed = "the last attempt failed"
	if start, _, found := strings.Cut(text, failed); found {
		return start + failed
	}
	return text
}
