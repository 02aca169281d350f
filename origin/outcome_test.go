package origin

import (
	"errors"
	"io"
	"testing"

	"edgecdn/origin/pool"
)

func TestKindsOfFailure(t *testing.T) {
	refused := errors.New("stream error: stream ID 1; REFUSED_STREAM; received from peer")
	for _, tt := range []struct {
		err  error
		want pool.OutcomeKind
	}{
		{errorf(KindProtocol, "invalid final status 99"), pool.BadResponse},
		{&Error{Kind: KindTerminated, Err: io.EOF}, pool.NoResponse},
		{markUnsent(&Error{Kind: headerKind(refused), Err: refused}), pool.Declined},
		{markUnsent(errorf(KindRefused, "connection refused")), pool.NoConnection},
	} {
		want(t, tt.err.Error(), failureKind(tt.err), tt.want)
	}
}
