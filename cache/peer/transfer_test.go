package peer

import (
	"bufio"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// A reader that knows the length stops at the last byte, and never sees io.EOF.
func TestSlowBodyIsCompleteAtItsLength(t *testing.T) {
	var got []bool
	body := &transfer{
		body: bufio.NewReader(strings.NewReader("abcd")), bytesReceived: new(atomic.Uint64), remainingBytes: 4,
		waitBudget: -time.Second, onSlowBody: func(complete bool) { got = append(got, complete) },
	}
	for range 2 {
		if n, err := body.Read(make([]byte, 2)); n != 2 || err != nil {
			t.Fatalf("Read = %d, %v; want 2 bytes", n, err)
		}
	}
	if want := []bool{false, true}; !slices.Equal(got, want) {
		t.Errorf("complete after each half = %v, want %v", got, want)
	}
}
