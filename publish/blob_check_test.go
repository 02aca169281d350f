package publish

import (
	"bytes"
	"io"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/diskwait"
)

// largeContent returns content that spans several pieces, the last one short.
func largeContent() string {
	content := make([]byte, 3*pieceBytes+100)
	rand.NewChaCha8([32]byte{}).Read(content)
	return string(content)
}

// corrupt changes a file but keeps its modification time, as a failing disk would.
func corrupt(t *testing.T, file string, change func([]byte) []byte) {
	t.Helper()
	info, err := os.Stat(file)
	if err != nil {
		t.Fatal(err)
	}
	content, _ := os.ReadFile(file)
	os.WriteFile(file, change(content), 0o600)
	os.Chtimes(file, info.ModTime(), info.ModTime())
}

func flipAt(off int) func([]byte) []byte {
	return func(b []byte) []byte { b[off] ^= 1; return b }
}

// breakReads makes reads of a file fail until repair is called. repair fails the test if the file was
// removed or replaced in the meantime.
func breakReads(t *testing.T, file string) (repair func()) {
	aside := t.TempDir()
	content, _ := os.ReadFile(file)
	os.Remove(file)
	os.Symlink(aside, file) // a directory can be opened, but not read
	return func() {
		t.Helper()
		if _, err := os.Readlink(file); err != nil {
			t.Fatalf("an unreadable file was not kept: %v", err)
		}
		os.Remove(file)
		os.WriteFile(file, content, 0o600)
	}
}

func (n *testNode) getRange(name string, off, length int) (string, error) {
	found, err := n.Find(n.ctx, testHost, Request{Path: name})
	if err != nil {
		return "", err
	}
	r, err := found.Open(n.ctx, found.File, int64(off), int64(length))
	if err != nil {
		return "", err
	}
	defer r.Close()
	content, err := io.ReadAll(r)
	return string(content), err
}

func TestRangesOfAnIntactFile(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, nodes []*testNode) {
		a, large := nodes[0], largeContent()
		a.publish("large", large, "empty", "", "exact", large[:pieceBytes])
		edges := []int{0, 1, pieceBytes - 1, pieceBytes, pieceBytes + 1, 3 * pieceBytes, len(large) - 1, len(large)}
		for range 2 { // with the checksums from the upload, then with those from the first read
			for i, from := range edges {
				for _, to := range edges[i:] {
					if got, err := a.getRange("large", from, to-from); got != large[from:to] || err != nil {
						t.Errorf("bytes %d to %d: got %d, %v", from, to, len(got), err)
					}
				}
			}
			a.wantContent("empty", "", "exact", large[:pieceBytes])
			a.stop()
			a.start()
		}
	})
}

// A single node ends the read with an error. With a peer the read succeeds, and the file is repaired.
func TestDamagedBytesAreNeverReturned(t *testing.T) {
	for name, size := range map[string]int{"alone": 1, "with a peer": 2} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, size, func(t *testing.T, nodes []*testNode) {
				a, large := nodes[0], largeContent()
				for i, change := range []func([]byte) []byte{
					flipAt(0), flipAt(2*pieceBytes + 7), flipAt(len(large) - 1),
					func(b []byte) []byte { return b[:2*pieceBytes] }, func([]byte) []byte { return nil },
				} {
					for _, from := range []int{0, 5} {
						a.publish("large", large)
						a.wantContent("large", large)
						corrupt(t, a.blobFile(large), change)
						got, err := a.getRange("large", from, len(large)-from)
						if !strings.HasPrefix(large[from:], got) || (err == nil) != (got == large[from:]) || (err == nil) != (size > 1) {
							t.Errorf("change %d, from %d: %d bytes, %v", i, from, len(got), err)
						}
						synctest.Sleep(2 * time.Second)
						a.wantStored(large, size > 1)
						if problem := a.testSite().Status().Problem; (problem == "") != (size > 1) {
							t.Errorf("change %d: the problem is %q", i, problem)
						}
					}
				}
				if got := a.stats.Damaged.Load(); got != 10 {
					t.Errorf("%d damaged files were counted", got)
				}
			})
		})
	}
}

// While all slots wait for the disk, a peer supplies the file, or the read fails. The file does not count
// as damaged.
func TestStalledDisk(t *testing.T) {
	for name, size := range map[string]int{"alone": 1, "with a peer": 2} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, size, func(t *testing.T, nodes []*testNode) {
				a, large := nodes[0], largeContent()
				a.publish("large", large)
				synctest.Wait() // the transfer to the peer may still hold a slot
				for range diskwait.ThreadsMax {
					if !a.diskSlots.Take(0) {
						t.Fatal("a slot is in use, want all free")
					}
				}
				began := time.Now()
				got, err := a.getRange("large", 0, len(large))
				if (got == large) != (size > 1) || (err == nil) != (size > 1) || time.Since(began) > diskwait.StartTimeout+time.Second {
					t.Errorf("%d bytes and %v after %v; want the file only from a peer, after %v", len(got), err, time.Since(began), diskwait.StartTimeout)
				}
				if problem := a.testSite().Status().Problem; problem != "" || a.stats.ReadErrors.Load() == 0 { // maintenance may add one
					t.Errorf("problem %q and %d read errors, want no problem, and the timeout counted", problem, a.stats.ReadErrors.Load())
				}
				for range diskwait.ThreadsMax {
					a.diskSlots.Release()
				}
				a.wantContent("large", large)
			})
		})
	}
}

func TestDamagedBytesAreNotSentToPeers(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, nodes []*testNode) {
		a, large := nodes[0], largeContent()
		for _, send := range []func(io.Writer, Hash){
			func(w io.Writer, h Hash) { a.testSite().sendBlobs(w, []Hash{h}) },
			func(w io.Writer, h Hash) {
				a.testSite().sendBlobRange(w, message{Blobs: []Hash{h}, Offset: 2 * pieceBytes, Length: 100})
			},
		} {
			a.publish("large", large)
			corrupt(t, a.blobFile(large), func(b []byte) []byte { copy(b[2*pieceBytes:], "WRONG BYTES"); return b })
			var sent bytes.Buffer
			if send(&sent, a.testSite().currentState.Load().live().Files[0].Hash); strings.Contains(sent.String(), "WRONG BYTES") {
				t.Error("damaged bytes were sent")
			}
		}
	})
}

func TestFirstRequestOfAPublishEndsOnASlowDisk(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, nodes []*testNode) {
		a := nodes[0]
		var namesAndContents []string
		for i := range 3 * int(verifyTimeout/diskwait.StartTimeout) {
			namesAndContents = append(namesAndContents, strconv.Itoa(i), strconv.Itoa(i))
		}
		a.publish(namesAndContents...)
		synctest.Wait()
		for a.diskSlots.Take(0) { // each read now waits for its timeout
			defer a.diskSlots.Release()
		}
		began := time.Now()
		missing, err := a.testSite().MissingHashes(a.state().live().Files, WholeLimit)
		took, limit := time.Since(began), verifyTimeout+diskwait.StartTimeout
		if len(missing) != 0 || err != nil || took > limit {
			t.Errorf("%d missing files and %v after %v, want none within %v", len(missing), err, took, limit)
		}
	})
}

func TestPublishingAgainRepairsAllNodes(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, nodes []*testNode) {
		nodes[0].publish("a", "damaged", "b", "unreadable")
		synctest.Sleep(time.Second)
		for _, n := range nodes {
			corrupt(t, n.blobFile("damaged"), flipAt(0))
			breakReads(t, n.blobFile("unreadable"))
		}
		site := nodes[0].testSite()
		if hashes, err := site.MissingHashes(site.currentState.Load().live().Files, WholeLimit); len(hashes) != 2 || err != nil {
			t.Errorf("%d files must be uploaded, %v", len(hashes), err)
		}
		nodes[0].publish("a", "damaged", "b", "unreadable")
		for _, n := range nodes {
			n.wantStored("damaged", true)
			n.wantStored("unreadable", true)
		}
	})
}

func TestReadErrorDeletesNothing(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, nodes []*testNode) {
		a := nodes[0]
		a.publish("index.html", "home")
		synctest.Sleep(time.Second)
		repair := breakReads(t, a.blobFile("home"))
		a.wantContent("", "error")
		synctest.Sleep(pinDuration + 2*maintainInterval)
		if st := a.testSite().Status(); st.Problem == "" || a.stats.ReadErrors.Load() == 0 || a.stats.Damaged.Load() > 0 {
			t.Errorf("%d read errors, %d damaged files, %+v", a.stats.ReadErrors.Load(), a.stats.Damaged.Load(), st)
		}
		repair()
		synctest.Sleep(2 * retryInterval)
		if st := a.testSite().Status(); st.Problem != "" || st.MissingFiles > 0 {
			t.Errorf("after the error has passed: %+v", st)
		}
		a.wantContent("", "home")

		a.stop()
		repairs := []func(){breakReads(t, a.testSite().file(headFile)), breakReads(t, a.testSite().file(headBackupFile))}
		a.start()
		a.wantContent("", "error")
		for _, repair := range repairs {
			repair()
		}
		synctest.Sleep(2 * retryInterval)
		a.wantContent("", "home")
	})
}

func TestUnreadableFileIsCopiedFromAPeer(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, nodes []*testNode) {
		a := nodes[0]
		a.publish("index.html", "home")
		synctest.Sleep(time.Second)
		used := a.stats.Bytes.Load()
		breakReads(t, a.blobFile("home"))
		a.wantContent("", "home")
		synctest.Sleep(2 * time.Second)
		if a.wantStored("home", true); a.stats.Bytes.Load() != used {
			t.Errorf("%d bytes are counted, were %d", a.stats.Bytes.Load(), used)
		}
	})
}
