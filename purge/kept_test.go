package purge

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
)

// floodedNode is a node whose log holds about 20 receipts.
type floodedNode struct {
	*testNode
	t    *testing.T
	fsys *memFS
	disk *fakeStore
	tune tuning
}

func startFloodedNode(t *testing.T, adjust func(*tuning)) *floodedNode {
	n := &floodedNode{t: t, fsys: newMemFS(1), disk: &fakeStore{}}
	n.tune = smallTuning(n.fsys)
	n.tune.receiptsMin = 20
	if adjust != nil {
		adjust(&n.tune)
	}
	n.testNode = startNode(t, n.tune, n.disk)
	return n
}

// cutPower restarts the node without a clean stop.
func (n *floodedNode) cutPower() {
	n.fsys = n.fsys.restart(true)
	n.stop()
	n.tune.fs = n.fsys
	n.testNode = startNode(n.t, n.tune, n.disk)
}

func keyedRequest(actor, host, key string, urls int) Request {
	r := Request{Kind: URL, Actor: actor, Key: key, Reason: "a test"}
	for i := range urls {
		target, _ := URL.Parse(fmt.Sprintf("https://%s/%d", host, i))
		r.Targets = append(r.Targets, target)
	}
	return r
}

// purgeAndSweep returns the receipt of the swept purge.
func (n *floodedNode) purgeAndSweep(r Request) Receipt {
	n.t.Helper()
	receipt, err := n.Purge(n.t.Context(), r)
	if err != nil {
		n.t.Fatal(err)
	}
	n.cache.sweep()
	n.recordSweepProgress()
	receipt, _ = n.Receipt(receipt.ID)
	return receipt
}

func (n *floodedNode) flood(count int) {
	for range count {
		n.purgeAndSweep(keyedRequest("shop", "shop.test", "", 1))
	}
}

func (n *floodedNode) expectReceipt(when string, want Receipt) {
	n.t.Helper()
	got, _ := n.Receipt(want.ID)
	if diff := cmp.Diff(want, got); diff != "" || got.State != Swept {
		n.t.Errorf("%s, the receipt is %s and differs: %s", when, got.State, diff)
	}
}

func (n *floodedNode) listInPages() (ids []ID) {
	for page := n.List(ID{}, 2); len(page) > 0 && len(ids) < 1000; page = n.List(ids[len(ids)-1], 2) {
		for _, r := range page {
			ids = append(ids, r.ID)
		}
	}
	return ids
}

func TestFloodExpiresOnlyItsOwnReceipts(t *testing.T) {
	for name, flooding := range map[string]func(i int) Request{
		"one sender and host": func(int) Request { return keyedRequest("shop", "shop.test", "", 1) },
		"the same sender":     func(int) Request { return keyedRequest("blog", "shop.test", "", 1) },
		"the same host":       func(int) Request { return keyedRequest("shop", "blog.test", "", 1) },
		"many hosts":          func(i int) Request { return keyedRequest("shop", fmt.Sprintf("a%d.shop.test", i), "", 1) },
		"many senders":        func(i int) Request { return keyedRequest(fmt.Sprint("address ", i), "shop.test", "", 1) },
		"large purges":        func(int) Request { return keyedRequest("shop", "shop.test", "", 500) },
	} {
		t.Run(name, func(t *testing.T) {
			n := startFloodedNode(t, func(tune *tuning) { tune.logBytes = 64 << 10 })
			requests := []Request{keyedRequest("blog", "blog.test", "small", 1), keyedRequest("blog", "blog.test", "large", 150)}
			n.cache.store("https://blog.test/0", 1)
			blog := []Receipt{n.purgeAndSweep(requests[0]), n.purgeAndSweep(requests[1])}
			oldest := n.purgeAndSweep(flooding(0))
			for i := range 60 {
				n.purgeAndSweep(flooding(i + 1))
			}
			for _, when := range []string{"after the flood", "after a power cut"} {
				if _, ok := n.Receipt(oldest.ID); ok {
					t.Errorf("%s, the flood's oldest receipt has not expired", when)
				}
				for i, want := range blog {
					n.expectReceipt(when, want)
					if again, err := n.Purge(t.Context(), requests[i]); err != nil || again.ID != want.ID {
						t.Errorf("%s, a retry has purged again: %v", when, err)
					}
					if got, _ := n.receiptByEntryID(want.Entry.EntryID); got.Counts != want.Counts || got.ID != want.ID {
						t.Errorf("%s, a peer gets the counts %+v, want %+v", when, got.Counts, want.Counts)
					}
				}
				if _, err := n.Purge(t.Context(), keyedRequest("blog", "blog.test", "small", 2)); !errors.Is(err, ErrKeyReused) {
					t.Errorf("%s, another purge with the key: %v", when, err)
				}
				ids := n.listInPages()
				if !slices.Equal(ids[len(n.index):], []ID{blog[1].ID, blog[0].ID}) {
					t.Errorf("%s, the list has %d receipts beyond the log, want the two of the blog", when, len(ids)-len(n.index))
				}
				n.cutPower()
			}
		})
	}
}

func TestListContinuesAfterAnExpiredReceipt(t *testing.T) {
	n := startFloodedNode(t, nil)
	older := n.purgeAndSweep(keyedRequest("blog", "blog.test", "", 1))
	endOfPage := n.purgeAndSweep(keyedRequest("shop", "shop.test", "", 1))
	n.purgeAndSweep(keyedRequest("blog", "blog.test", "", 1))
	n.flood(60)
	if _, ok := n.Receipt(endOfPage.ID); ok {
		t.Fatal("the flood's oldest receipt has not expired")
	}
	if page := n.List(endOfPage.ID, 10); len(page) != 1 || page[0].ID != older.ID {
		t.Errorf("the next page is %+v, want the blog's older receipt", page)
	}
}

// hookedFS calls beforeOpen once.
type hookedFS struct {
	filesystem
	beforeOpen func()
}

func (h *hookedFS) open(path string) (file, error) {
	if hook := h.beforeOpen; hook != nil {
		h.beforeOpen = nil
		hook()
	}
	return h.filesystem.open(path)
}

func TestListOmitsNoReceiptThatIsKeptMeanwhile(t *testing.T) {
	fsys := &hookedFS{}
	n := startFloodedNode(t, func(tune *tuning) {
		fsys.filesystem = tune.fs
		tune.fs = fsys
	})
	blog := n.purgeAndSweep(keyedRequest("blog", "blog.test", "", 1))
	fsys.beforeOpen = func() { n.flood(60) }
	if page := n.List(ID{}, 100); len(page) == 0 || page[len(page)-1].ID != blog.ID {
		t.Errorf("the list has %d receipts, and does not end with that of the blog", len(page))
	}
}

func TestListOfOneSenderSkipsAFlood(t *testing.T) {
	n := startFloodedNode(t, nil)
	var want []ID
	for _, flood := range []int{10, 40, 10, 3} { // two receipts are kept, and two are still in the log
		want = slices.Insert(want, 0, n.purgeAndSweep(keyedRequest("blog", "blog.test", "", 1)).ID)
		n.purgeAndSweep(keyedRequest("news", "news.test", "", 1))
		n.flood(flood)
	}
	first := n.listOf("blog", ID{}, 3)
	if len(first) != 3 {
		t.Fatalf("the first page has %d receipts, want 3", len(first))
	}
	var got []ID
	for _, r := range append(first, n.listOf("blog", first[2].ID, 3)...) {
		got = append(got, r.ID)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if all := n.listOf("blog", ID{0xff}, 10); len(all) != len(want) {
		t.Errorf("%d receipts precede a purge that has not arrived, want %d", len(all), len(want))
	}
}

func TestKeptReceiptsAreLimitedAndShared(t *testing.T) {
	n := startFloodedNode(t, func(tune *tuning) { tune.keptBytesMax = 2000 })
	quiet := n.purgeAndSweep(keyedRequest("blog", "blog.test", "", 1))
	var busy []Receipt
	for range 30 {
		busy = append(busy, n.purgeAndSweep(keyedRequest("news", "news.test", "", 1)))
		n.flood(4)
	}
	n.flood(30)
	n.expectReceipt("beside a busy site", quiet)
	n.expectReceipt("as the busy site's newest", busy[len(busy)-1])
	if _, ok := n.Receipt(busy[0].ID); ok {
		t.Error("the busy site's oldest receipt has not expired")
	}
	if size := len(n.fsys.files[filepath.Join(testDir, keptName)].data); size > 2000 {
		t.Errorf("the file has %d bytes", size)
	}
	if early, want := n.Stats().ReceiptsEarly.Load(), 1+len(busy)-len(n.kept.all); early != uint64(want) {
		t.Errorf("%d receipts are counted as dropped early, want %d", early, want)
	}
}

func TestKeptReceiptsAndKeysExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startFloodedNode(t, nil)
		request := keyedRequest("blog", "blog.test", "deploy", 1)
		first := n.purgeAndSweep(request)
		n.flood(40)
		<-time.After(n.tune.keyTTL + time.Minute)
		if n.purgeAndSweep(request).ID == first.ID {
			t.Error("the key has not expired")
		}
		n.expectReceipt("after a day", first)
		<-time.After(n.tune.receiptTTL)
		n.flood(1)
		n.cutPower()
		if _, ok := n.Receipt(first.ID); ok {
			t.Error("the receipt has not expired")
		}
	})
}

// The power fails at each step of the trimming in turn.
func TestKeptReceiptsSurviveACrashAtAnyStep(t *testing.T) {
	for step := 1; ; step++ {
		n := startFloodedNode(t, nil)
		first := n.purgeAndSweep(keyedRequest("blog", "blog.test", "", 1))
		n.flood(30)
		second := n.purgeAndSweep(keyedRequest("blog", "blog.test", "", 1))
		for range 30 {
			mustPurgeURLs(t, n.testNode, 0, 1)
		}
		n.cache.sweep()
		n.fsys.mu.Lock()
		n.fsys.crashAtOp = n.fsys.mutatingCalls + step
		n.fsys.mu.Unlock()
		n.recordSweepProgress()
		hasCrashed := n.fsys.crashed
		n.cutPower()
		for _, when := range []string{fmt.Sprint("after a crash at step ", step), "after more purges"} {
			n.expectReceipt(when, first)
			n.expectReceipt(when, second)
			ids := n.listInPages()
			if i := slices.Index(ids, second.ID); i < 0 || slices.Contains(ids[i+1:], second.ID) {
				t.Errorf("%s, the list does not have the second receipt exactly once", when)
			}
			n.flood(25)
		}
		n.stop()
		if !hasCrashed {
			return
		}
	}
}

func TestLogIsTrimmedIfReceiptsCannotBeSaved(t *testing.T) {
	n := startFloodedNode(t, nil)
	blog := n.purgeAndSweep(keyedRequest("blog", "blog.test", "", 1))
	n.fsys.injectFault(failOn(syscall.ENOSPC, keptName, "write"))
	n.flood(60)
	n.expectReceipt("with a full disk", blog)
	if len(n.index) > 30 || n.Stats().Errors.Load() == 0 {
		t.Errorf("the log has %d entries, and %d errors are counted", len(n.index), n.Stats().Errors.Load())
	}
	n.fsys.injectFault(nil)
	n.flood(10)
	n.cutPower()
	n.expectReceipt("once the disk has space", blog)
}

func TestDamagedReceiptsLoseNoPurge(t *testing.T) {
	n := startFloodedNode(t, nil)
	blog := n.purgeAndSweep(keyedRequest("blog", "blog.test", "", 1))
	n.flood(40)
	file := n.fsys.files[filepath.Join(testDir, keptName)]
	file.data[len(file.data)/2] ^= 1
	file.syncedData = slices.Clone(file.data)
	entries := len(n.index)
	n.cutPower()
	if _, ok := n.Receipt(blog.ID); ok || !strings.Contains(n.logOutput.String(), "cannot read older receipts") {
		t.Errorf("the damage is not noticed: %s", n.logOutput)
	}
	if len(n.index) != entries || n.Stats().Lost.Load() != 0 {
		t.Errorf("%d of %d entries are left", len(n.index), entries)
	}
}
