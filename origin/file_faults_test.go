package origin

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/sitefile"
)

func TestFaultOfADirectoryEndsWithoutARequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		folder := filepath.Join(t.TempDir(), "late")
		transport, _ := New(nil, nil)
		defer transport.Close()
		transport.Tolerate(sitefile.Fault.IsUnreadable)
		if err := transport.Apply(map[string]Config{"files": {Directory: folder}}); err != nil {
			t.Fatal(err)
		}
		go transport.Run(t.Context())
		expectFaults := func(want int) {
			t.Helper()
			<-time.After(directoryCheckInterval)
			synctest.Wait()
			if got := slices.Collect(transport.FileFaults()); len(got) != want {
				t.Errorf("got the faults %v, want %d", got, want)
			}
		}
		expectFaults(1)
		if err := os.Mkdir(folder, 0o700); err != nil {
			t.Fatal(err)
		}
		expectFaults(0)
	})
}
