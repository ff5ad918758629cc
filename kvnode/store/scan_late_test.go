package store

import (
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// A page reaches its reader only when all its shards are confirmed, which may take long. In these
// tests a change takes effect meanwhile, and then g is written. No page may have g without the change.

// wantLatePage confirms a page of shards 1 and 2, and reads it after a change and a put of g.
func (x *txnRig) wantLatePage(change func(), want string) {
	x.t.Helper()
	p := x.submit(mergedCall(&kvpb.ScanPageRequest{}, 2))
	x.driver.Work(0)
	confirmed := x.readers.jobs.drain()
	if len(confirmed) != 1 {
		x.t.Fatalf("%d reads are confirmed", len(confirmed))
	}
	change()
	x.must(putCall("g", "v"))
	x.readers.jobs.post(confirmed...)
	x.settle()
	if got := describePage(p.Response); got != want {
		x.t.Errorf("got %q, want %q", got, want)
	}
}

func TestALatePageLeavesOutAShardThatHasBeenLocked(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newScanRig(t)
		x.wantLatePage(func() { x.prepare(1, "d") }, "b e without [1]") // its home may have committed
	})
}

func TestALatePageLeavesOutAShardWhoseRecordHasExpired(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newScanRig(t)
		put := putCall("d", "v")
		put.GetPut().Expiry = &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: 10}}
		x.must(put)
		x.wantLatePage(func() {
			x.nowMs += 20
			if x.must(getCall("d")).GetGet().Found {
				t.Fatal("d has not expired")
			}
		}, "b e without [1]")
	})
}
