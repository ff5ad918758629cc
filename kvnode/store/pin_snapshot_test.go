package store

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

const (
	snapshotDrain   = kvpb.CutStep_CUT_STEP_SNAPSHOT_DRAIN
	snapshotMark    = kvpb.CutStep_CUT_STEP_SNAPSHOT_MARK
	snapshotPin     = kvpb.CutStep_CUT_STEP_SNAPSHOT_PIN
	snapshotConfirm = kvpb.CutStep_CUT_STEP_SNAPSHOT_CONFIRM
	snapshotTake    = kvpb.CutStep_CUT_STEP_SNAPSHOT_TAKE

	reasonQuota = kvpb.Reason_REASON_QUOTA_EXCEEDED
)

// readSnapshot builds a router's requests for a snapshot of a prefix.
type readSnapshot struct {
	owner, id uint64
	prefix    string
}

var snapshotOfA = readSnapshot{owner: 1, id: 7, prefix: "a"}

func (s readSnapshot) first(step kvpb.CutStep) *kvpb.Request {
	call := s.next(step)
	call.GetCutStep().Ranges = []*kvpb.SnapshotRange{{Start: []byte(s.prefix), End: kvpb.PrefixEnd([]byte(s.prefix))}}
	return call
}

func (s readSnapshot) next(step kvpb.CutStep) *kvpb.Request {
	call := cutCall(s.id, step)
	call.GetCutStep().Owner = s.owner
	return call
}

func (s readSnapshot) page(index uint64) *kvpb.Request {
	call := pinPageCall(s.id, index)
	call.GetPinPage().Owner = s.owner
	return call
}

func (s readSnapshot) get(index uint64, key string) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_PinGet{PinGet: &kvpb.PinGetRequest{Cut: s.id, Owner: s.owner, Index: index, Get: getCall(key).GetGet()}}}
}

// passes expects a step to succeed at once, and returns the index of its pin, if any.
func (x *txnRig) passes(call *kvpb.Request) uint64 {
	x.t.Helper()
	step := x.must(call).GetCutStep()
	if step.Conflict {
		x.t.Fatalf("%v has met a conflict", call)
	}
	return step.Index
}

func (x *txnRig) holdWrites(s readSnapshot) {
	x.t.Helper()
	x.passes(s.first(snapshotDrain))
	x.passes(s.next(snapshotMark))
}

func TestASnapshotKeepsItsStateAndOnlyItsOwnerReachesIt(t *testing.T) {
	x, s := newTxnRig(t), snapshotOfA
	version := x.must(putCall("a", "1")).GetPut().Version
	taken := x.must(s.first(snapshotTake)).GetCutStep()
	x.must(putCall("a", "2"))
	x.must(putCall("a2", "2"))
	x.prepare(1, "a")

	other := readSnapshot{owner: 2, id: s.id}
	x.must(other.next(stepRelease))
	x.must(cutCall(s.id, stepRelease))
	x.wantRefusal(x.send(other.page(taken.Index)), reasonCutLost, "has ended")
	x.wantRefusal(x.send(pinPageCall(s.id, taken.Index)), reasonCutLost, "no longer has")
	if got := pinned(x.must(s.page(taken.Index))); got != "a=1" || taken.Position.Version != version {
		t.Errorf("the snapshot at %v holds %q", taken.Position, got)
	}
	if a, a2 := x.must(s.get(taken.Index, "a")).GetPinGet(), x.must(s.get(taken.Index, "a2")).GetPinGet(); string(a.Value) != "1" || a2.Found {
		t.Errorf("gets return %v and %v", a, a2)
	}
	merged := s.page(taken.Index)
	merged.GetPinPage().Page.Others = &kvpb.Targets{Shards: []uint64{2}, Generations: []uint32{0}, Versions: []uint64{0}}
	if got := x.must(merged); pinned(got) != "a=1" || len(got.GetPinPage().LeftOut) != 1 {
		t.Errorf("a page with a shard that has no pin: %v", got)
	}
	x.must(s.next(stepRelease))
	x.wantRefusal(x.send(s.get(taken.Index, "a")), reasonCutLost, "has ended")
}

func TestAClientCannotReleaseTheCutOfABackup(t *testing.T) {
	x := newTxnRig(t)
	index := x.cut(snapshotOfA.id)
	x.must(snapshotOfA.next(stepRelease))
	x.must(pinPageCall(snapshotOfA.id, index))
}

func TestASnapshotWaitsOnlyForTheLocksInItsRange(t *testing.T) {
	x, s := newTxnRig(t), snapshotOfA
	x.prepare(1, "b")
	a := x.prepare(2, "a")
	take := x.waits(s.first(snapshotTake))
	x.must(putCall("a2", "1"))
	x.must(finishCall(a, true))
	if got := pinned(x.must(s.page(take.GetCutStep().GetIndex()))); got != "a=new a2=1" {
		t.Errorf("the snapshot holds %q", got)
	}

	x.prepare(3, "a")
	take = x.waits(readSnapshot{owner: 1, id: 8, prefix: "a"}.first(snapshotTake))
	if x.pass(time.Second); x.wantRefusal(take, reasonBusy, "").Lock == nil {
		t.Error("the refusal does not name the lock")
	}
}

func TestNoSnapshotIsPinnedPastALock(t *testing.T) {
	x, s := newTxnRig(t), snapshotOfA
	a := x.prepare(1, "a")
	take := x.waits(s.first(snapshotTake))
	x.prepare(2, "a2")
	if x.must(finishCall(a, true)); !take.GetCutStep().GetConflict() {
		t.Errorf("got %v", take.Response)
	}
}

func TestASnapshotIsConfirmedOnlyIfItsRangeIsUnchangedAndNotLocked(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(x *txnRig)
		conflict  bool
	}{
		"a write outside": {func(x *txnRig) { x.must(putCall("b", "1")) }, false},
		"a lock outside":  {func(x *txnRig) { x.prepare(1, "b") }, false},
		"a shared lock":   {func(x *txnRig) { x.must(prepareCall(x.attempt(1), gets("a"))) }, false},
		"a write":         {func(x *txnRig) { x.must(putCall("a", "1")) }, true},
		"a lock":          {func(x *txnRig) { x.prepare(1, "a") }, true},
		"a transaction":   {func(x *txnRig) { x.must(finishCall(x.prepare(1, "a"), true)) }, true},
	} {
		x, s := newTxnRig(t), snapshotOfA
		x.passes(s.first(snapshotMark))
		index := x.passes(s.next(snapshotPin))
		c.meanwhile(x)
		conflict := x.must(s.next(snapshotConfirm)).GetCutStep().Conflict
		if read := x.send(s.page(index)); conflict != c.conflict || (read.GetError() != nil) != c.conflict {
			t.Errorf("after %s, conflict is %v and a read gets %v", name, conflict, read.Response)
		}
	}
}

func TestAnElectionEndsTheAttemptAtASnapshot(t *testing.T) {
	x, s := newTxnRig(t, func(c *Config) { c.CutWait = time.Minute }), snapshotOfA
	x.passes(s.first(snapshotMark))
	x.passes(s.next(snapshotPin))
	replica := x.handle().raft
	id := replica.Identity()
	replica.Step(id.Generation, raftmsg.Message{Type: raftpb.MsgHeartbeat, From: uint64(ident.NewPeerID(2, 1, 1)), To: uint64(id.Peer), Term: replica.Term() + 1})
	x.workers[0].touch(x.handle())
	x.pass(2 * time.Second)
	x.must(putCall("b", "1")) // it leads again
	x.wantRefusal(x.send(s.next(snapshotConfirm)), reasonCutLost, "")
}

func TestAHoldDelaysOnlyTheWritesToItsRangeAndSnapshotsShareIt(t *testing.T) {
	x, s, second := newTxnRig(t), snapshotOfA, readSnapshot{owner: 2, id: 8, prefix: "a"}
	a := x.prepare(1, "a")
	drain := x.waits(s.first(snapshotDrain))
	x.wantRefusal(x.send(prepareCall(x.attempt(2), puts("a2"))), reasonBusy, "snapshot")
	x.must(decideCall(x.attempt(3), puts("a3"))) // another shard's drain may wait for it
	if x.must(finishCall(a, true)); drain.GetCutStep() == nil {
		t.Fatalf("the drain got %v", drain.Response)
	}
	x.submit(putCall("a4", "1")) // it is in the log at the mark
	x.passes(s.next(snapshotMark))
	put := x.waits(putCall("a", "late"))
	x.must(putCall("b", "1"))
	x.prepare(4, "c")
	x.holdWrites(second)
	for _, each := range []readSnapshot{s, second} {
		index := x.passes(each.next(snapshotPin))
		x.passes(each.next(snapshotConfirm))
		if got := pinned(x.must(each.page(index))); got != "a=new a3=new a4=1 b=1" {
			t.Errorf("the snapshot holds %q", got)
		}
	}
	if !put.GetPut().GetApplied() {
		t.Errorf("the write got %v", put.Response)
	}
}

func TestAHoldEndsByItselfAndTakesABoundedShareOfTheTime(t *testing.T) {
	x, s := newTxnRig(t), snapshotOfA
	x.holdWrites(s)
	x.passes(s.next(snapshotPin))
	put := x.waits(putCall("a", "1"))
	if x.pass(250 * time.Millisecond); !put.GetPut().GetApplied() || !x.must(s.next(snapshotConfirm)).GetCutStep().Conflict {
		t.Fatalf("the write got %v, or the snapshot has missed it", put.Response)
	}
	overlapping := readSnapshot{owner: 2, id: 8, prefix: "ab"}
	rest := x.wantRefusal(x.send(overlapping.first(snapshotDrain)), reasonCutLost, "share of the time").RetryAfterMs
	x.holdWrites(readSnapshot{owner: 2, id: 9, prefix: "b"})
	x.passes(s.first(snapshotTake))
	x.pass(time.Duration(rest) * time.Millisecond)
	x.holdWrites(overlapping)
}

func TestABackupGoesBeforeAHold(t *testing.T) {
	x := newTxnRig(t)
	x.holdWrites(snapshotOfA)
	x.must(cutCall(1, stepDrain))
	x.wantRefusal(x.send(readSnapshot{owner: 1, id: 8, prefix: "b"}.first(snapshotDrain)), reasonCutLost, "goes first")
	x.must(cutCall(1, stepPin))
	x.must(cutCall(1, stepConfirm))
}

func TestSnapshotsHaveAnAllowanceOfTheirOwn(t *testing.T) {
	x := newTxnRig(t)
	for id := range uint64(128) {
		x.passes(readSnapshot{owner: 1, id: id, prefix: "a"}.first(snapshotTake))
	}
	further := readSnapshot{owner: 1, id: 128, prefix: "a"}
	x.wantRefusal(x.send(further.first(snapshotTake)), reasonQuota, "128 snapshots")
	x.passes(readSnapshot{owner: 2, prefix: "a"}.first(snapshotTake))
	x.cut(1)
	x.must(snapshotOfA.next(stepRelease))
	x.passes(further.first(snapshotTake))
}

func TestASnapshotEndsWhenIdleOrOldAndOnATightDisk(t *testing.T) {
	x := newTxnRig(t, func(c *Config) { c.SnapshotIdle, c.SnapshotLifetime = time.Second, 2*time.Second })
	read, idle := snapshotOfA, readSnapshot{owner: 1, id: 8, prefix: "a"}
	index := x.passes(read.first(snapshotTake))
	x.passes(idle.first(snapshotTake))
	for _, keepsIt := range []*kvpb.Request{read.page(index), read.next(stepRenew), read.get(index, "a")} {
		x.pass(600 * time.Millisecond)
		x.must(keepsIt)
	}
	x.wantRefusal(x.send(idle.page(index)), reasonCutLost, "has ended")
	x.pass(600 * time.Millisecond)
	x.wantRefusal(x.send(read.page(index)), reasonCutLost, "has ended")

	index = x.passes(read.first(snapshotTake))
	cut := x.cut(1)
	x.SetDiskTight(true)
	x.pass(x.config.TickEvery)
	x.wantRefusal(x.send(read.page(index)), reasonCutLost, "short of disk space")
	x.wantRefusal(x.send(read.first(snapshotTake)), reasonQuota, "almost full")
	x.must(pinPageCall(1, cut))
}

func TestASnapshotLacksAKeyThatHasExpiredByTheClock(t *testing.T) {
	x, s := newTxnRig(t), snapshotOfA
	x.must(putFor("a", "1", 200))
	x.nowMs += 200
	if got := pinned(x.must(s.page(x.passes(s.first(snapshotTake))))); got != "" {
		t.Errorf("the snapshot holds %q", got)
	}
}

func TestASnapshotLacksAKeyThatHasExpiredBeforeItsWriteWasApplied(t *testing.T) {
	x, s := newTxnRig(t), snapshotOfA
	x.must(putCall("a0", "kept"))
	x.submit(putFor("a", "1", 200))
	x.driver.Work(0)
	x.nowMs += 200
	take := x.submit(s.first(snapshotTake))
	x.driver.Work(0)
	x.settle()
	index := take.GetCutStep().GetIndex()
	if take.GetCutStep().GetConflict() {
		index = x.passes(s.first(snapshotTake))
	}
	if got := pinned(x.must(s.page(index))); got != "a0=kept" {
		t.Errorf("the snapshot holds %q", got)
	}
}

func TestAClosedGateRefusesANewSnapshot(t *testing.T) {
	x, s := newLocalRig(t), readSnapshot{owner: 1, id: 7, prefix: gatedPrefix}
	x.must(closeCall(false))
	if d := x.wantRefusal(x.send(s.first(snapshotTake)), reasonBusy, "being spread"); d.Gate == nil {
		t.Error("the refusal does not name the gate")
	}
}

// An engine refuses to close while a snapshot is held.
func TestAStoreThatStopsEndsItsSnapshotsAtEveryStage(t *testing.T) {
	for turns := range 4 {
		x, s := newTxnRig(t), readSnapshot{owner: 1, id: 8, prefix: "a"}
		index := x.passes(snapshotOfA.first(snapshotTake))
		x.holdWrites(s)
		put := x.waits(putCall("a", "1"))
		pin, page := x.submit(s.next(snapshotPin)), x.submit(snapshotOfA.page(index))
		for _, step := range []func(int) bool{x.driver.Work, x.driver.Apply, x.driver.Work}[:turns] {
			step(0)
		}
		if err := x.Close(); err != nil {
			t.Fatal(err)
		}
		x.closed = true
		x.config.Local.Close()
		if err := x.engine().Close(); err != nil || put.Response == nil || pin.Response == nil || page.Response == nil {
			t.Errorf("after %d turns the requests got %v, %v and %v: %v", turns, put.Response, pin.Response, page.Response, err)
		}
	}
}
