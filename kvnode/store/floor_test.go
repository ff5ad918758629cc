package store

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// justBelow is the highest level below the floor.
const justBelow = level.Oldest - 1

// proposalOf returns what the leader of an earlier release has proposed for a call.
func proposalOf(t testing.TB, call *kvpb.Request, done func(*fsm.Proposal)) *fsm.Proposal {
	r := &Request{Call: call}
	if d := r.prepare(); d != nil {
		t.Fatal(d)
	}
	return &fsm.Proposal{Command: r.proposal.Command, Done: done}
}

// logBelowFloor applies a call to shard 1 without admitting it.
func (x *txnRig) logBelowFloor(call *kvpb.Request) {
	x.t.Helper()
	applied := false
	x.onWorker(func(h *replicaHandle) {
		h.propose(proposalOf(x.t, call, func(p *fsm.Proposal) { applied = p.Failure == nil && p.Outcome.Refusal == 0 }))
	})
	x.settle()
	if !applied {
		x.t.Fatalf("%.200v is not applied", call.String())
	}
}

// onWorker lets the worker of shard 1 act on its replica.
func (s *Store) onWorker(act func(*replicaHandle)) {
	w := s.workerOf(1)
	w.inbox.post(callback(func() {
		act(w.replicas[1])
		w.touch(w.replicas[1])
	}))
}

func (x *txnRig) rise() {
	x.NoteClusterLevel(level.Oldest)
	x.pass(time.Second + 2*x.config.TickEvery)
}

// L22.
func TestAShardBelowTheFloorServesAndProposesNothing(t *testing.T) {
	x := newRigAt(t, justBelow, 1, func(c *Config) { c.FeedRetain = time.Second })
	x.logBelowFloor(putCall("k", "old"))
	x.logBelowFloor(putWithTTL("brief", time.Second))
	x.onWorker(func(h *replicaHandle) {
		h.propose(&fsm.Proposal{Command: command.Command{Kind: command.FeedSet, Number: 1}, Done: func(*fsm.Proposal) {}})
	})
	x.settle()
	before := x.handle().appliedIndex.Load()

	watch := &kvpb.Request{Call: &kvpb.Request_FeedPage{FeedPage: &kvpb.FeedPageRequest{}}}
	for _, call := range []*kvpb.Request{
		getCall("k"), staleGetCall("k"), unconfirmedGetCall("k"), putCall("k", "new"), fetchCall("k"), pageCall("a", "z"), watch, waitCall("k", 0),
		prepareCall(x.attempt(1), puts("k")), abortCall(x.attempt(1)), openTxnsCall(), cutCall(1, stepDrain), countersCall(shopPrefix), evictCall(0),
	} {
		if d := x.wantRefusal(x.send(call), kvpb.Reason_REASON_BUSY, "serves once it has risen"); d.IsShed() {
			t.Errorf("routers would not retry %v", d)
		}
	}
	fence := &metapb.Fence{Term: 9, Number: 1}
	learner := single(pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_LEARNER, uint64(ident.NewPeerID(2, 1, 1)))
	for _, instr := range []*pdpb.Order{
		{Step: &pdpb.Order_Verify{Verify: &pdpb.Verify{Id: 1}}},
		{Step: &pdpb.Order_RaiseFence{RaiseFence: &pdpb.RaiseFence{Fence: fence}}},
		{Step: &pdpb.Order_Change{Change: &pdpb.Change{ConfIndex: 1, Fence: fence, Changes: []*pdpb.PeerChange{learner}}}},
	} {
		instr.Shard = promised()
		x.Execute(instr)
	}
	x.NoteClusterLevel(justBelow)
	x.pass(10 * time.Second)
	if entries := x.handle().appliedIndex.Load() - before; entries > 0 || !x.driver.Quiesced(1) {
		t.Fatalf("the shard has applied %d entries, and is quiesced: %v", entries, x.driver.Quiesced(1))
	}

	x.rise()
	x.pass(time.Second)
	if got := x.must(getCall("k")).GetGet(); string(got.Value) != "old" || x.handle().nextDue.Load() != fsm.NoneDue {
		t.Errorf("at the floor, it reads %v, and has an expiry at %d", got, x.handle().nextDue.Load())
	}
}

func TestOneShardAtTheFloorLetsTheOthersRiseWithoutADriver(t *testing.T) {
	x := newRigAt(t, level.First, 3)
	if x.pass(3 * time.Second); !x.driver.Quiesced(2) {
		t.Fatal("shard 2 is awake")
	}
	x.onWorker(func(h *replicaHandle) {
		h.propose(&fsm.Proposal{Command: command.Command{Kind: command.RaiseLevel, Number: int64(level.Oldest)}, Done: func(*fsm.Proposal) {}})
	})
	x.settle()
	if got := describePage(x.must(mergedCall(&kvpb.ScanPageRequest{}, 2, 3))); got != "without [2 3]" {
		t.Errorf("before the others rise, a scan gets %q", got)
	}
	x.pass(time.Second)
	if page := x.must(mergedCall(&kvpb.ScanPageRequest{}, 2, 3)).GetScanPage(); !page.Merged || len(page.LeftOut) > 0 {
		t.Errorf("afterwards it gets %v", page)
	}
}

func TestAPartThatWasPreparedBelowTheFloorEndsAfterTheRaise(t *testing.T) {
	x := newRigAt(t, justBelow, 1)
	a := x.attempt(1)
	x.logBelowFloor(prepareCall(a, puts("k")))
	x.wantRefusal(x.send(finishCall(a, true)), kvpb.Reason_REASON_BUSY, "serves once it has risen")
	x.rise()
	get := x.waits(getCall("k"))
	x.must(finishCall(a, true))
	if string(get.GetGet().GetValue()) != "new" {
		t.Errorf("got %v", get.Response)
	}
}

// newClusterBelowFloor has five keys from the first level.
func newClusterBelowFloor(t *testing.T) *cluster {
	c := newClusterWith(t, 1, func(c *cluster) { c.level = level.First })
	for i := range 5 {
		c.logBelowFloor(putCall(fmt.Sprint("key", i), "v"))
	}
	return c
}

func (c *cluster) logBelowFloor(call *kvpb.Request) {
	c.eventually("the call is applied", func() bool {
		applied := make(chan bool, 1)
		p := proposalOf(c.t, call, func(p *fsm.Proposal) { applied <- p.Failure == nil })
		c.stores[c.leader()].onWorker(func(h *replicaHandle) { h.propose(p) })
		return <-applied
	})
}

func (c *cluster) announceLevel(l level.Level) {
	for _, s := range c.stores {
		s.NoteClusterLevel(l)
	}
}

func (c *cluster) awaitLevel(l level.Level) {
	c.t.Helper()
	for id := range c.stores {
		c.eventually(fmt.Sprintf("store %v is at level %d", id, l), func() bool { return c.report(id).Level == uint32(l) })
	}
}

func TestAShardRisesToTheFloorWithoutALostStore(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterBelowFloor(t)
		leader := c.leader()
		if d := c.call(leader%3+1, 1, getCall("key0")).GetError(); d.GetReason() != kvpb.Reason_REASON_NOT_LEADER {
			t.Errorf("a follower answers %v", d)
		}
		lost := c.stop(leader)
		c.announceLevel(level.Newest)
		c.expect(5)
		c.start(leader, lost.ProcessCrash())
		c.awaitLevel(level.Oldest)
		c.expectEqualSpaces()
	})
}

// The stores do not hear from a placement driver again.
func TestARaiseThatOnlyTheLogsHoldSurvivesACrashOfAllStores(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterBelowFloor(t)
		leader := c.leader()
		c.cutCommits(leader%3 + 1)
		c.cutCommits((leader+1)%3 + 1)
		c.stores[leader].NoteClusterLevel(level.Oldest)
		c.eventually("the leader has risen", func() bool { return c.report(leader).Level == uint32(level.Oldest) })
		c.stop(leader)
		c.restart(leader%3 + 1)
		c.restart((leader+1)%3 + 1)
		c.mu.Lock()
		c.cut = nil
		c.mu.Unlock()
		c.expect(5)
	})
}

func TestAShardBelowTheFloorGetsItsMajorityBack(t *testing.T) {
	for name, fail := range map[string]func(*cluster){
		"by a rejoin": func(c *cluster) {
			c.loseLog(1)
			c.awaitVoters()
		},
		"by a recovery": func(c *cluster) {
			c.cutPower()
			c.recoverShard(c.formation(2, 1, c.seal(1, 1, 1, 2, 3)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				c := newClusterBelowFloor(t)
				fail(c)
				c.awaitLevel(level.First)
				c.announceLevel(level.Oldest)
				c.expect(5)
				c.expectEqualSpaces()
			})
		})
	}
}

// newSplitterBelowFloor has a parent that an earlier release has marked and copied.
func newSplitterBelowFloor(t *testing.T) *splitter {
	x := newSplitterAt(t, justBelow, func(*Config) {})
	for ; x.keys < 10; x.keys++ {
		x.logBelowFloor(putCall(fmt.Sprint("key", x.keys), fmt.Sprint(x.keys)))
	}
	x.prepare()
	x.stepBelowFloor(command.Mark, atStage(pdpb.SplitStage_SPLIT_STAGE_COPIED))
	return x
}

func (x *splitter) stepBelowFloor(kind command.Kind, done func(*pdpb.ReplicaReport) bool) {
	parent := proto.CloneOf(x.parent)
	x.eventually(fmt.Sprint(kind, " is applied"), func() bool {
		s := x.stores[x.leader()]
		s.onWorker(func(h *replicaHandle) { _ = s.workerOf(1).splits.propose(h, kind, parent, 1) })
		return done(x.replica(1, 1)) && done(x.replica(2, 1)) && done(x.replica(3, 1))
	})
}

func TestAMarkedParentRisesBeforeItEnds(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newSplitterBelowFloor(t)
		x.stores[x.leader()].Execute(&pdpb.Order{Shard: x.parent, Step: &pdpb.Order_EndShard{EndShard: &pdpb.EndShard{ConfIndex: 1}}})
		x.announceLevel(level.Oldest)
		x.awaitLevel(level.Oldest) // An ended parent would not rise.
		x.write(10)
		for _, child := range x.end(1, 2, 3) {
			x.check(child)
		}
	})
}

func TestTheChildrenOfAParentThatEndedBelowTheFloorRiseWithoutIt(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newSplitterBelowFloor(t)
		x.stepBelowFloor(command.EndShard, func(r *pdpb.ReplicaReport) bool { return r.GetEnd() != nil })
		x.announceLevel(level.Oldest)
		for _, child := range x.end(1, 2, 3) {
			x.check(child)
		}
		for id := range x.stores {
			if d := x.call(id, 1, getCall("key1")).GetError(); len(d.GetSuccessors()) != 2 || x.report(id).Level != uint32(justBelow) {
				t.Errorf("the parent on store %v is at level %d, and answers %v", id, x.report(id).Level, d)
			}
		}
	})
}
