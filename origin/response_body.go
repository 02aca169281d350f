package origin

// response_body.go holds an endpoint's lease until the body of its response has ended.

import (
	"context"
	"errors"
	"io"
	"net/http"

	"edgecdn/pool"
)

// wrapBody makes the response body release the attempt's lease. Without a body, it does so at once.
func (t *attempt) wrapBody(c *call) {
	if t.resp.Body == http.NoBody {
		t.discard()
		c.recycle(t)
		return
	}
	a := &t.body
	*a = responseBody{ReadCloser: t.resp.Body, c: c, t: t}
	if tunnel, ok := t.resp.Body.(io.ReadWriteCloser); ok && t.resp.StatusCode == http.StatusSwitchingProtocols {
		t.resp.Body = &tunnelBody{a, tunnel}
		return
	}
	t.resp.Body = a
}

// responseBody is the body that the caller reads. It counts errors and reports them to the pool.
type responseBody struct {
	io.ReadCloser
	c   *call
	t   *attempt
	err error // sticky
}

func (a *responseBody) Read(p []byte) (int, error) {
	if a.err != nil {
		return 0, a.err
	}
	n, err := a.ReadCloser.Read(p)
	if err == nil {
		return n, nil
	}
	if err != io.EOF {
		if e := (*Error)(nil); errors.As(err, &e) || errors.Is(err, context.Canceled) {
			err = a.c.up.countError(err)
			if isEndpointFault(err) && !contextDone(a.t.ctx) {
				a.t.lease.Observe(pool.Outcome{Failed: true, Err: err, Connected: true, Answered: true})
			}
		}
	}
	a.t.lease.Done()
	a.err = err
	if err == io.EOF {
		a.c.recycle(a.t)
	}
	return n, err
}

// Close discards any unread part of the body and releases the lease.
func (a *responseBody) Close() error {
	err := a.ReadCloser.Close()
	if a.t.cancel != nil {
		a.t.cancel()
	}
	if a.t.longLived.Swap(false) {
		a.c.up.stats.Lasting.release(a.c.user.Client)
	}
	a.t.lease.Done()
	return err
}

// tunnelBody is the upgraded connection after a 101. Read and Write may be called concurrently.
type tunnelBody struct {
	*responseBody
	tunnel io.ReadWriteCloser
}

// Read reads from the origin. It returns the connection's errors unchanged.
func (u *tunnelBody) Read(p []byte) (int, error) { return u.tunnel.Read(p) }

// Write sends to the origin.
func (u *tunnelBody) Write(p []byte) (int, error) { return u.tunnel.Write(p) }

// CloseWrite shuts down the writing side of the connection.
func (u *tunnelBody) CloseWrite() error {
	if half, ok := u.tunnel.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}
