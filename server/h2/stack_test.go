package h2

import (
	"net/http"
	"runtime/debug"
	"testing"
	"unsafe"

	"edgecdn/internal/stack"
)

// A stack that grows is copied, so its variables move.
func TestHandlerStartsWithEnoughStackForAnOriginRequest(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // the collector shrinks stacks
	e := start(t, setup{handler: func(http.ResponseWriter, *http.Request) {
		var local byte
		before := uintptr(unsafe.Pointer(&local))
		stack.Grow16K()
		if uintptr(unsafe.Pointer(&local)) != before {
			t.Error("the stack grew in the handler, want 16 KiB from the start")
		}
	}})
	c := e.h2cClient()
	resp, err := c.Get(c.baseURL)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Errorf("got status %d, want 200", resp.StatusCode)
	}
}
