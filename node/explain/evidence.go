package explain

// evidence.go explains a miss by the requests that the node has recorded, or says that it has none.

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"edgecdn/admin/view"
	"edgecdn/internal/reason"
	"edgecdn/request/message"
)

// CauseUnknown is the reason for a miss of which the node has no record.
const CauseUnknown = "not stored; the cause is not known, because no recent GET is recorded"

const (
	findOutRemedy = "Request the URL with GET, as edge get does, and explain it again. A HEAD may store nothing."
	lostRemedy    = "None needed if it has expired or was purged. If it was evicted, enlarge the cache."

	// markLifetime is how long the cache keeps the reason for not storing a response.
	markLifetime = time.Minute
)

// explainRemedy sets e's token and remedy. The cache keeps the reason for not storing a response only briefly, and
// without the status, so the recent requests explain a plain miss and an error.
func (ex Explainer) explainRemedy(e *view.NodeExplanation, r *message.Request, why reason.Reason, credential string) {
	e.Reason = why.String()
	if e.Hit {
		return
	}
	e.Remedy = remedyFor(why, credential)
	isPlainMiss := why == reason.URIMiss
	if !isPlainMiss && !why.Has(reason.LacksTTL) {
		return
	}
	last := ex.View.LastFetch(r.Host, r.Target)
	if last.Scheme != r.Scheme && last.Text == "" { // that response was meant for another key
		last = view.Fetch{}
	}
	age := time.Since(last.At)
	wasError := last.Status >= 400 && last.Text != ""
	if !isPlainMiss && (!wasError || age > markLifetime) {
		return
	}
	e.SeenAt = last.At
	e.LastStatus = last.Status
	ago := fmt.Sprintf("%v ago", age.Round(time.Second))
	switch {
	case last.At.IsZero():
		e.Why = CauseUnknown
		e.Remedy = findOutRemedy
	case last.Abandoned:
		e.Why = "not stored; the client of the last GET gave up before the response, " + ago
		e.Remedy = "Check with edge origins whether the origin responds, and request the URL again."
	case last.Text == "":
		e.Why = "not stored now, although the response to the last GET could be cached, " + ago
		e.Remedy = lostRemedy
	default:
		e.Why = "not stored last time (" + last.Text + "), " + ago
		e.Reason = last.Reason.String()
		e.Remedy = remedyFor(last.Reason, last.Credential)
		if wasError && last.Reason.Has(reason.LacksTTL) { // the remedy is meant for pages
			e.Remedy = ""
		}
	}
}

// plainCredential matches a trace.Fetch.Credential whose name an operator can safely paste. A client chooses the name,
// and * would declare all cookies harmless.
var plainCredential = regexp.MustCompile(`^\w+ ([\w.-]+)$`)

// remedyFor returns why's remedy, whose settings name the credential behind why.
func remedyFor(why reason.Reason, credential string) string {
	if plain := plainCredential.FindStringSubmatch(credential); plain != nil {
		return strings.ReplaceAll(why.Remedy(), `NAME"`, plain[1]+`"`)
	}
	return why.Remedy()
}
