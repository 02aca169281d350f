package publish

import (
	"bytes"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestRestartsDoNotKeepAnAbandonedUpload(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, nodes []*testNode) {
		a := nodes[0]
		a.publish("index.html", "home")
		if _, err := a.testSite().Unpack(bytes.NewReader(archive([]string{"a", "abandoned"})), WholeLimit); err != nil {
			t.Fatal(err)
		}
		os.Chtimes(a.blobFile("abandoned"), time.Now(), time.Now()) // the kernel does not use the test's fake clock
		for _, kept := range []bool{true, true, false} {
			synctest.Sleep(pinDuration * 2 / 5)
			a.stop()
			a.start()
			synctest.Sleep(time.Second)
			a.wantStored("abandoned", kept)
		}
		a.wantContent("", "home")
	})
}
