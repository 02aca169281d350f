package cache

import (
	"net"
	"strconv"
	"syscall"
	"time"

	"edgecdn/cache/policy"
	"edgecdn/cache/store"
	"edgecdn/message"
)

// Hit is a stored response that can be sent at once: fresh, chosen by key and
// Vary, from memory. Release it when the last byte has left.
type Hit struct {
	// Selection has the status and the part of the body to send. Length is 0 if there is no
	// body. A HEAD gets no body, but Length as its Content-Length.
	policy.Selection
	// Age in seconds, for the Age field.
	Age int64

	stored  store.Stored
	resp    *policy.Response
	cache   *Cache
	request *message.Request
}

// Body returns the part of the stored body to send; valid until Release. nil where
// there is none, or where it is in a file: InFile.
func (h *Hit) Body() []byte {
	if h.Length == 0 {
		return nil
	}
	return h.stored.Bytes()[h.Offset : h.Offset+h.Length]
}

// InFile says that the body is to be sent with SendNow, SendTo and ReadAt.
func (h *Hit) InFile() bool { return h.Length > 0 && h.stored.Bytes() == nil }

// SendNow has the kernel send what the connection takes, without waiting, of the
// part of the body to send, from off on. errors.ErrUnsupported: ReadAt can read it.
func (h *Hit) SendNow(conn syscall.RawConn, off int64) (int64, error) {
	return h.stored.SendNow(conn, h.Offset+off, h.Length-off)
}

// SendTo is SendNow that waits for the client.
func (h *Hit) SendTo(conn *net.TCPConn, off int64) (int64, error) {
	return h.stored.SendTo(conn, h.Offset+off, h.Length-off)
}

// ReadAt reads the part of the body to send.
func (h *Hit) ReadAt(p []byte, off int64) (int, error) {
	p = p[:min(int64(len(p)), h.Length-off)]
	return h.stored.ReadAt(p, h.Offset+off)
}

// AppendFields appends the field lines to send with Status: Content-Length, Age,
// Content-Range and Cache-Status included, hop-by-hop fields left out.
func (h *Hit) AppendFields(fields []message.Field) []message.Field {
	return h.cache.appendAnswer(fields, h.request, h.resp, &h.Selection, h.Age)
}

// Block returns the start of the header section as protocol p sends it: status and
// all fields but those of AppendTail. nil where the protocol's engine does not want it or
// where the answer is not just what is stored: AppendFields has all fields then.
// Valid until Release.
func (h *Hit) Block(p message.Proto) []byte {
	if !h.IsAsStored(h.resp) || h.request.Route.Response.Any() || h.request.Route.TellsClients {
		return nil
	}
	return h.resp.Block(p, h.stored.Meta().Length)
}

// AppendTail appends the fields that go with Block: Age and Cache-Status. Their
// strings are valid until the request is reset.
func (h *Hit) AppendTail(fields []message.Field) []message.Field {
	return h.cache.appendTail(fields, h.request, h.Age)
}

// Release gives the stored response back.
func (h *Hit) Release() { h.stored.Close() }

// appendAnswer appends the field lines of an answer from a stored response.
func (c *Cache) appendAnswer(fields []message.Field, r *message.Request, p *policy.Response, a *policy.Selection, age int64) []message.Field {
	switch a.Status {
	case 416:
		fields = append(fields, message.Field{"content-length", "0"}, message.Field{"date", message.FormatDate(time.Now())},
			message.Field{"content-range", "bytes */" + strconv.FormatInt(a.Size, 10)})
	default:
		fields = policy.AppendHeader(fields, r, p, a)
	}
	fields = c.appendTail(fields, r, age)
	if r.Route.TellsClients {
		fields = p.ApplyClientControl(r, fields, time.Now())
	}
	return message.ApplyResponseRules(fields, r)
}

// appendTail appends what differs from answer to answer.
func (c *Cache) appendTail(fields []message.Field, r *message.Request, age int64) []message.Field {
	if age > 0 || r.Outcome.Hit || r.Outcome.Collapsed { // else the origin made it for this request (RFC 9111 5.1)
		fields = append(fields, message.Field{"age", r.Number(age)})
	}
	return append(fields, c.proxy.CacheStatus(r))
}
