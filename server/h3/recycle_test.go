package h3

import (
	"sync"
	"testing"
)

// A PRIORITY_UPDATE that races with the end of its response must never touch a request that has been
// recycled.
func TestPriorityUpdateAtResponseEnd(t *testing.T) {
	e := start(t, setup{})
	newRawConn(t, e.dial()).sendRequest(headersFrame(getFields("/20000")...)).response()
	var clients sync.WaitGroup
	for range 4 {
		c := newRawConn(t, e.dial())
		updates := c.openUni(streamControl, frame(frameSettings, nil))
		clients.Go(func() {
			for i := range uint64(60) {
				s := c.sendRequest(headersFrame(getFields("/20000")...)) // large enough to need its own goroutine
				b := frame(framePriorityRequest, append(varints(4*i), "u=1"...))
				for range 6 {
					_, _ = updates.Write(b)
				}
				s.response()
			}
		})
	}
	clients.Wait()
}
