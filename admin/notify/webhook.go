package notify

// webhook.go formats and sends a message.

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"edgecdn/admin/view"
)

const (
	sendTimeout  = 10 * time.Second
	textBytesMax = 1900 // Discord accepts 2,000 characters
	partBytesMax = 250
	// changesBytesMax keeps a request, with its text and the repeated first change, below ntfy's limit of 32 KiB.
	changesBytesMax = 12 << 10
)

// message is the body of a request. Its own fields are those of the first change.
type message struct {
	Text string `json:"text"`
	change
	Changes []change `json:"changes"`
}

// withoutMarkup replaces what would end a code span, or what chat services turn into a mention or link even inside one.
var withoutMarkup = strings.NewReplacer("`", "'", "<", "‹", ">", "›", "&", "＆", "@", "＠", "://", "[:]//")

// inert returns one short line without markup. Problems quote origins, CAs and configuration files.
func inert(text string) string {
	if text = withoutMarkup.Replace(view.Printable(text)); len(text) > partBytesMax {
		return strings.ToValidUTF8(text[:partBytesMax], "") + "…"
	}
	return text
}

// firstThatFit returns the changes for one request. The others stay due.
func firstThatFit(changes []change) []change {
	size := 0
	for i, c := range changes {
		encoded, _ := json.Marshal(c) // plain data always encodes
		if size += len(encoded); size > changesBytesMax && i > 0 {
			return changes[:i]
		}
	}
	return changes
}

func newMessage(node string, changes []change) message {
	text := "edge on " + node + ":"
	for i, c := range changes {
		line := fmt.Sprintf("\n%s `%s%s`", strings.ToUpper(c.Level), c.What, c.detail)
		if c.State == ended {
			line = fmt.Sprintf("\nRESOLVED `%s`", c.What)
		}
		if len(text)+len(line) > textBytesMax {
			text += fmt.Sprintf("\nand %d more: see edge status", len(changes)-i)
			break
		}
		text += line
	}
	return message{text, changes[0], changes}
}

// post sends m. It follows no redirect, which would drop the body, and its errors have no part of the URL.
func post(ctx context.Context, transport http.RoundTripper, to *url.URL, m message) error {
	ctx, cancel := context.WithTimeoutCause(ctx, sendTimeout, fmt.Errorf("no response within %v", sendTimeout))
	defer cancel()
	body, _ := json.Marshal(m) // plain data always encodes
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, to.String(), bytes.NewReader(body))
	if err != nil {
		return errors.New("the webhook's URL is not valid")
	}
	req.Header = http.Header{"Content-Type": {"application/json"}, "User-Agent": {"edge"}}
	if password, _ := to.User.Password(); to.User != nil {
		req.SetBasicAuth(to.User.Username(), password)
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		cause, _, _ := strings.Cut(err.Error(), ` "`) // a quoted response may echo the request
		return errors.New("cannot reach the webhook: " + strings.ReplaceAll(cause, to.Hostname(), "***"))
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("the webhook returned %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	return nil
}
