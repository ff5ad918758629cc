package store

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

const (
	reasonCutLost = kvpb.Reason_REASON_CUT_LOST

	stepDrain   = kvpb.CutStep_CUT_STEP_DRAIN
	stepPin     = kvpb.CutStep_CUT_STEP_PIN
	stepConfirm = kvpb.CutStep_CUT_STEP_CONFIRM
	stepRenew   = kvpb.CutStep_CUT_STEP_RENEW
	stepRelease = kvpb.CutStep_CUT_STEP_RELEASE
)

func cutCall(cut uint64, step kvpb.CutStep) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_CutStep{CutStep: &kvpb.CutStepRequest{Cut: cut, Step: step}}}
}

func pinPageCall(cut, index uint64) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_PinPage{PinPage: &kvpb.PinPageRequest{Cut: cut, Index: index, Page: &kvpb.ScanPageRequest{}}}}
}

// pinned writes the records of a page as "a=1 b=2".
func pinned(r *kvpb.Response) string {
	var pairs []string
	for _, record := range r.GetPinPage().GetRecords() {
		pairs = append(pairs, fmt.Sprintf("%s=%s", record.Key, record.Value))
	}
	return strings.Join(pairs, " ")
}

// pause takes the first two steps of a cut, and returns the index of the pin.
func (x *txnRig) pause(cut uint64) uint64 {
	x.t.Helper()
	x.must(cutCall(cut, stepDrain))
	return x.must(cutCall(cut, stepPin)).GetCutStep().Index
}

func (x *txnRig) cut(cut uint64) (index uint64) {
	x.t.Helper()
	index = x.pause(cut)
	x.must(cutCall(cut, stepConfirm))
	return index
}

func TestWritesWaitFromThePinToTheConfirmationAndStayOutOfThePin(t *testing.T) {
	x := newTxnRig(t)
	x.must(putCall("a", "1"))
	index := x.pause(7)
	put := x.waits(putCall("a", "2"))
	if got := x.must(getCall("a")).GetGet().Value; string(got) != "1" {
		t.Errorf("a read during the pause got %q", got)
	}
	x.wantRefusal(x.send(pinPageCall(7, index)), reasonCutLost, "no longer has")
	x.pass(100 * time.Millisecond)
	if pause := x.must(cutCall(7, stepConfirm)).GetCutStep().PauseMs; pause != 100 || !put.GetPut().GetApplied() {
		t.Fatalf("after a pause of %d ms the write got %v", pause, put.Response)
	}
	x.prepare(1, "a", "b") // a lock does not hold the pin's pages up
	if got := pinned(x.must(pinPageCall(7, index))); got != "a=1" {
		t.Errorf("the pin holds %q", got)
	}
	x.wantRefusal(x.send(pinPageCall(7, index+1)), reasonCutLost, "no longer has")
	x.must(cutCall(7, stepRelease))
	x.wantRefusal(x.send(pinPageCall(7, index)), reasonCutLost, "no longer has")
}

func TestAPinWaitsForTheEntriesInTheLog(t *testing.T) {
	x := newTxnRig(t)
	x.must(cutCall(7, stepDrain))
	x.submit(putCall("a", "1"))
	x.driver.Work(0) // the entry is in the log, and not applied
	index := x.must(cutCall(7, stepPin)).GetCutStep().Index
	x.must(cutCall(7, stepConfirm))
	if got := pinned(x.must(pinPageCall(7, index))); got != "a=1" {
		t.Errorf("the pin holds %q", got)
	}
}

func TestACutWaitsForOpenTransactionsAndHoldsOffNewOnes(t *testing.T) {
	x := newTxnRig(t)
	a := x.prepare(1, "a")
	drain := x.waits(cutCall(7, stepDrain))
	x.wantRefusal(x.send(prepareCall(x.attempt(2), puts("b"))), reasonBusy, "")
	x.must(putCall("c", "1"))
	if x.must(finishCall(a, true)); drain.GetCutStep() == nil {
		t.Fatalf("the drain got %v", drain.Response)
	}
	index := x.must(cutCall(7, stepPin)).GetCutStep().Index
	x.must(cutCall(7, stepConfirm))
	if got := pinned(x.must(pinPageCall(7, index))); got != "a=new c=1" {
		t.Errorf("the pin holds %q", got)
	}
}

func TestAShardWithAPreparedPartIsNotPinned(t *testing.T) {
	x := newTxnRig(t)
	x.must(cutCall(7, stepDrain))
	x.pass(1100 * time.Millisecond) // the drain is over
	x.prepare(1, "a")
	x.wantRefusal(x.send(cutCall(7, stepPin)), reasonCutLost, "a transaction is open")
	x.must(putCall("b", "1"))
}

func TestAShardThatHasChangedDoesNotConfirm(t *testing.T) {
	x := newTxnRig(t)
	x.pause(7)
	x.handle().raft.ResumeWrites() // as a lost and regained leadership does
	x.must(putCall("a", "1"))
	x.wantRefusal(x.send(cutCall(7, stepConfirm)), reasonCutLost, "has changed")
}

func TestAPauseEndsByItselfAndIsFollowedByARest(t *testing.T) {
	x := newTxnRig(t)
	x.pause(7)
	put := x.waits(putCall("a", "1"))
	x.wantRefusal(x.send(cutCall(8, stepDrain)), reasonCutLost, "another cut")
	if x.pass(250 * time.Millisecond); !put.GetPut().GetApplied() {
		t.Fatalf("the write got %v", put.Response)
	}
	x.wantRefusal(x.send(cutCall(7, stepConfirm)), reasonCutLost, "stopped waiting")
	rest := x.wantRefusal(x.send(cutCall(8, stepDrain)), reasonCutLost, "has just paused").RetryAfterMs
	if rest < 3000 || rest > 5000 {
		t.Errorf("it rests for %d ms", rest)
	}
	x.pass(5 * time.Second)
	x.cut(8)
}

func TestAReleaseEndsThePauseAtOnce(t *testing.T) {
	x := newTxnRig(t)
	x.pause(7)
	put := x.waits(putCall("a", "1"))
	if x.must(cutCall(8, stepRelease)); put.Response != nil {
		t.Fatal("the release of another cut ended the pause")
	}
	if x.must(cutCall(7, stepRelease)); !put.GetPut().GetApplied() {
		t.Errorf("the write got %v", put.Response)
	}
}

func TestRecordsExpireByTheTimeOfThePin(t *testing.T) {
	x := newTxnRig(t)
	x.must(putFor("a", "1", 200))
	index := x.cut(7)
	x.pass(time.Second)
	if got := pinned(x.must(pinPageCall(7, index))); got != "a=1" || x.must(getCall("a")).GetGet().Found {
		t.Errorf("the pin holds %q", got)
	}
}

func TestReadersLeavePinsForAContinuousBackup(t *testing.T) {
	x := newDeltaRig(t)
	for cut := range uint64(4) {
		x.cut(10 + cut)
	}
	x.must(heldDrainCall(9))
}

func TestPinsAreBoundedInNumberTimeAndByTheDisk(t *testing.T) {
	x := newTxnRig(t, func(c *Config) { c.PinLifetime = time.Second })
	var index uint64
	for cut := range uint64(4) {
		index = x.cut(cut)
	}
	x.wantRefusal(x.send(cutCall(9, stepDrain)), reasonCutLost, "holds 4 cuts")
	x.pass(600 * time.Millisecond)
	x.must(cutCall(0, stepRenew))
	x.must(pinPageCall(1, index))
	x.pass(600 * time.Millisecond)
	x.must(pinPageCall(0, index))
	x.must(pinPageCall(1, index))
	x.wantRefusal(x.send(cutCall(2, stepRenew)), reasonCutLost, "not scanned for 1s")

	x.SetDiskRoom(roomLow)
	x.pass(x.config.TickEvery)
	x.wantRefusal(x.send(pinPageCall(0, index)), reasonCutLost, "short of disk space")
	x.wantRefusal(x.send(cutCall(9, stepDrain)), reasonCutLost, "almost full")
}

// pinAtLeader takes the first two steps of a cut of shard 1.
func (c *cluster) pinAtLeader() (leader ident.StoreID, cut, index uint64) {
	c.eventually("a pin", func() bool {
		cut++
		drained := c.ask(1, cutCall(cut, stepDrain)).GetCutStep()
		leader = ident.StoreID(drained.Store)
		index = c.call(leader, 1, cutCall(cut, stepPin)).GetCutStep().GetIndex()
		return index > 0
	})
	return leader, cut, index
}

func newPatientCluster(t *testing.T) *cluster {
	return newClusterWith(t, 1, func(c *cluster) {
		c.config = func(config *Config) {
			config.CutPause = time.Minute
			config.Leases, config.Boottime = true, func() shard.Instant { return 1 } // a lease never ends
		}
	})
}

func TestALeaderWithoutAMajorityDoesNotConfirm(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newPatientCluster(t)
		c.ask(1, getCall("a")) // starts the lease
		leader, cut, _ := c.pinAtLeader()
		c.isolate(leader)
		if got := c.call(leader, 1, cutCall(cut, stepConfirm)); got.GetError() == nil {
			t.Errorf("got %v", got)
		}
	})
}

// cutAndRelease takes all steps of a cut of shard 1, and reports whether it was confirmed.
func (c *cluster) cutAndRelease() bool {
	leader, cut, _ := c.pinAtLeader()
	defer c.call(leader, 1, cutCall(cut, stepRelease))
	return c.call(leader, 1, cutCall(cut, stepConfirm)).GetError() == nil
}

func TestACutWakesNoQuiescedGroup(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.write(1)
		// On a busy machine a late heartbeat can wake the group too.
		c.eventually("a cut without a message in the group", func() bool {
			before := c.groupMessages.Load()
			return c.quiescedCount() == 3 && c.cutAndRelease() && c.quiescedCount() == 3 && c.groupMessages.Load() == before
		})
	})
}

func TestACutIsConfirmedWithoutTermChecksToo(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newPatientCluster(t)
		c.losesTermChecks.Store(true)
		c.eventually("a cut", c.cutAndRelease)
	})
}

func TestALaterTermConfirmsNoPin(t *testing.T) {
	x := newTxnRig(t)
	x.pause(7)
	confirm, w := x.submit(cutCall(7, stepConfirm)), x.workers[0]
	w.inbox.drain(&w.lanes)
	w.handleRequests(w.lanes.requests)
	waiting := w.termChecks.queued // as behind a slow round
	w.termChecks.queued = nil

	replica := x.handle().raft
	id, term := replica.Identity(), replica.Term()
	replica.Step(id.Generation, raftmsg.Message{Type: raftpb.MsgHeartbeat, From: uint64(ident.NewPeerID(2, 1, 1)), To: uint64(id.Peer), Term: term + 1})
	w.touch(x.handle())
	x.pass(2 * time.Second)
	x.must(putCall("a", "1")) // it leads again

	w.termChecks.queued = waiting
	x.pass(x.config.TickEvery)
	if confirm.GetError().GetReason() != kvpb.Reason_REASON_NOT_LEADER {
		t.Errorf("in term %d, the pin of term %d got %v", replica.Term(), term, confirm.Response)
	}
}

func TestAPinOutlivesItsLeadershipButNotItsStore(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newPatientCluster(t)
		c.ask(1, putCall("a", "1"))
		var leader ident.StoreID
		var cut, index uint64
		c.eventually("a cut", func() bool {
			leader, cut, index = c.pinAtLeader()
			return c.call(leader, 1, cutCall(cut, stepConfirm)).GetError() == nil
		})
		c.isolate(leader)
		c.ask(1, putCall("a", "2"))
		if got := pinned(c.call(leader, 1, pinPageCall(cut, index))); got != "a=1" {
			t.Errorf("the pin holds %q", got)
		}
		c.isolate(0)
		c.restart(leader)
		if got := c.call(leader, 1, pinPageCall(cut, index)); got.GetError().GetReason() != reasonCutLost {
			t.Errorf("after a restart: %v", got)
		}
	})
}

// An engine refuses to close while a snapshot is held.
func TestAStoreThatStopsReleasesItsPinsAtEveryStage(t *testing.T) {
	for turns := range 4 {
		x := newTxnRig(t)
		index := x.cut(7)
		x.must(cutCall(8, stepDrain))
		pin, page := x.submit(cutCall(8, stepPin)), x.submit(pinPageCall(7, index))
		for _, step := range []func(int) bool{x.driver.Work, x.driver.Apply, x.driver.Work}[:turns] {
			step(0)
		}
		if err := x.Close(); err != nil {
			t.Fatal(err)
		}
		x.closed = true
		x.config.Local.Close()
		if err := x.engine().Close(); err != nil {
			t.Errorf("after %d turns: %v", turns, err)
		}
		if pin.Response == nil || page.Response == nil {
			t.Errorf("after %d turns the requests got %v and %v", turns, pin.Response, page.Response)
		}
	}
}
