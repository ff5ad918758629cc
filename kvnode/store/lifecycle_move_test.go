package store

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/fsm"
)

func TestShardMovesToANewStore(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, leaver := moved(t)
		c.eventually("who has left says so", func() bool {
			return c.report(leaver).State == pdpb.ReplicaState_REPLICA_STATE_REMOVED
		})
		left := c.report(leaver)
		l := c.report(c.leader())
		if fmt.Sprint(l.Departed) != fmt.Sprint([]uint64{left.Peer}) || l.Fence.GetNumber() != 2 {
			t.Errorf("departed %v, fence %v", l.Departed, l.Fence)
		}
		if a := c.call(leaver, 1, getCall("key1")); a.GetError().GetReason() != kvpb.Reason_REASON_NOT_LEADER {
			t.Errorf("who has left answers %v", a)
		}
		c.ask(1, putCall("later", "v"))
		c.eventually("the newcomer has it all", func() bool { return c.content(4) == c.content(c.leader()) })
		if c.content(leaver) == c.content(4) {
			t.Error("who has left has applied what came later")
		}
		c.rememberMembers()

		// It survives a restart, and is not discarded by mistake.
		c.restart(leaver)
		c.discard(leaver, left.Peer, 1, 2, 3, 4)
		c.discard(leaver, left.Peer+1)
		// A call comes behind the instructions.
		if a := c.call(leaver, 1, getCall("key1")); a.GetError().GetReason() != kvpb.Reason_REASON_NOT_LEADER {
			t.Errorf("after instructions that are not meant for it, it answers %v", a)
		}
		if r := c.report(leaver); r.State != pdpb.ReplicaState_REPLICA_STATE_REMOVED || r.Peer != left.Peer {
			t.Errorf("it became %v", r)
		}
		c.eventually("it is gone", func() bool {
			c.discard(leaver, left.Peer)
			return c.report(leaver).Peer == 0
		})
		if spaces := c.parts[leaver].engine.Spaces(); len(spaces) != 1 {
			t.Errorf("spaces %v are left", spaces)
		}
		// It may return with another ID.
		if again := c.create(leaver, 1, 2, 3, 4); again <= left.Peer {
			t.Errorf("comes again as %v", ident.PeerID(again))
		}
	})
}

// A removed replica votes as long as it has its log. It reports a loss, because others may
// wait for its vote.
func TestRemovedReplicaReportsItsLostLog(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, leaver := moved(t)
		c.eventually("who has left says so", func() bool {
			return c.report(leaver).State == pdpb.ReplicaState_REPLICA_STATE_REMOVED
		})
		left := c.report(leaver)
		c.restart(leaver)
		if r := c.report(leaver); r.Peer != left.Peer || r.Retired {
			t.Fatalf("one that kept its log became %v", r)
		}
		c.loseLog(leaver)
		if r := c.report(leaver); r.Peer != left.Peer || r.State != pdpb.ReplicaState_REPLICA_STATE_REMOVED || !r.Retired {
			t.Fatalf("one that lost its log became %v", r)
		}
	})
}

// The process or the machine crashes before or after each engine call of a discard. The
// replica is either whole or gone.
func TestDiscardSurvivesACrashAtAnyStep(t *testing.T) {
	for _, machine := range []bool{false, true} {
		for _, at := range []mem.Operation{mem.Commit, mem.DropSpace} {
			for _, applied := range []bool{false, true} {
				t.Run(fmt.Sprintf("at=%v applied=%v machine=%v", at, applied, machine), func(t *testing.T) {
					waittest.InVirtualTime(t, func(t *testing.T) {
						discardEnds(t, at, applied, machine)
					})
				})
			}
		}
	}
}

func discardEnds(t *testing.T, at mem.Operation, applied, machine bool) {
	c, leaver := moved(t)
	c.eventually("who has left says so", func() bool {
		return c.report(leaver).State == pdpb.ReplicaState_REPLICA_STATE_REMOVED
	})
	peer := c.report(leaver).Peer
	fault := errors.New("staged")
	died := make(chan struct{}, 1)
	c.mu.Lock()
	c.fault = func(_ ident.StoreID, err error) {
		if !errors.Is(err, fault) {
			panic(err)
		}
		died <- struct{}{}
	}
	c.mu.Unlock()
	c.parts[leaver].engine.Inject(func(o mem.Operation) mem.Fault {
		if o != at {
			return mem.Fault{}
		}
		return mem.Fault{Err: fault, Applied: applied}
	})
	c.discard(leaver, peer)
	select {
	case <-died:
	case <-time.After(10 * time.Second):
		t.Fatal("the discard did not come so far")
	}
	e := c.stop(leaver)
	if machine {
		e = e.MachineCrash(0)
	} else {
		e = e.ProcessCrash()
	}
	c.start(leaver, e)
	if rows, spaces := len(c.stores[leaver].Report()), len(e.Spaces()); rows != spaces-1 {
		t.Errorf("%d replicas and %d spaces", rows, spaces)
	}
	c.eventually("it is gone", func() bool {
		if r := c.report(leaver); r.Peer != 0 {
			c.discard(leaver, r.Peer)
			return false
		}
		return true
	})
	if spaces := c.parts[leaver].engine.Spaces(); len(spaces) != 1 {
		t.Errorf("spaces %v are left", spaces)
	}
}

// A learner loses its log before it has any data. It knows no members, and still rejoins.
func TestEmptyLearnerRejoinsWithANewID(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.ask(1, putCall("key", "v"))
		c.start(4, mem.New(mem.Options{}))
		former := c.create(4, 1, 2, 3, 4)
		c.restart(4)
		if r := c.report(4); r.Peer != former || r.State != pdpb.ReplicaState_REPLICA_STATE_WAITING {
			t.Fatalf("a replica that waits became %v", r)
		}
		c.loseLog(4)
		lost := c.report(4).Peer
		if lost == former {
			t.Fatal("it goes on under a name whose log is lost")
		}
		c.change(1, single(addLearner, former)) // sent before the loss was known
		c.eventually("the group takes it in under the new name", func() bool {
			return c.report(4).State == pdpb.ReplicaState_REPLICA_STATE_RUNNING && c.content(4) == c.content(c.leader())
		})
		c.followsLeader(lost)
	})
}

// An empty replica loses power. Once it has joined, it lacks nothing.
func TestJoiningClearsTheDamageRecord(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.ask(1, putCall("key", "v"))
		c.start(4, mem.New(mem.Options{}))
		c.create(4, 1, 2, 3, 4)
		e := c.stop(4).MachineCrash(0)
		c.osBoot = "another"
		c.start(4, e)
		damages := func() int {
			found, err := c.parts[4].local.Damages()
			c.must(err)
			return len(found)
		}
		if damages() != 1 {
			t.Fatal("the setup failed")
		}
		c.change(1, single(addLearner, c.report(4).Peer))
		c.eventually("nothing is said to be lost", func() bool { return damages() == 0 })
	})
}

// Create replaces a reserved, empty or sealed replica of an earlier generation.
func TestCreateReplacesAnOlderGeneration(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.start(4, mem.New(mem.Options{}))
		c.eventually("a name is reserved", func() bool {
			c.stores[4].Execute(&pdpb.Order{Shard: promised(1, 2, 3, 4), Step: &pdpb.Order_Reserve{Reserve: &pdpb.Reserve{}}})
			return c.report(4).State == pdpb.ReplicaState_REPLICA_STATE_RESERVED
		})
		former := c.create(4, 1, 2, 3, 4)
		createIn := func(generation uint32) {
			next := promised(1, 2, 3, 4)
			next.Generation = generation
			c.stores[4].Execute(&pdpb.Order{Shard: next, Step: &pdpb.Order_Create{Create: &pdpb.Create{}}})
		}
		recreate := func(generation uint32) {
			c.eventually("a replica waits in the new generation", func() bool {
				createIn(generation)
				r := c.report(4)
				return r.State == pdpb.ReplicaState_REPLICA_STATE_WAITING && r.Epoch.Generation == generation && r.Peer > former
			})
			former = c.report(4).Peer
			if spaces := c.parts[4].engine.Spaces(); len(spaces) != 2 { // the default one, and its own
				t.Errorf("it has the spaces %v", spaces)
			}
		}
		recreate(2)
		createIn(1) // comes late
		createIn(2)
		c.seal(2, 1, 4)
		recreate(3)
		if r := c.report(4); r.Peer != former || r.Epoch.Generation != 3 {
			t.Errorf("it has %v", r)
		}
	})
}

// A Create may arrive after its generation was sealed. Recovery needs the sealed data.
func TestLateCreateKeepsASealedReplica(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.write(5)
		report := c.seal(1, 1, 1)[0]
		c.stores[1].Execute(&pdpb.Order{Shard: promised(1, 2, 3), Step: &pdpb.Order_Create{Create: &pdpb.Create{}}})
		again := c.seal(1, 2, 1)[0] // waits for whatever the instruction has begun
		if again.Peer != report.Peer || again.Applied != report.Applied {
			t.Errorf("it told %v, and now %v", report, again)
		}
	})
}

// An addition is canceled by raising the fence, so its late instruction has no effect.
func TestInstructionBelowTheFenceIsIgnored(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.start(4, mem.New(mem.Options{}))
		newcomer := c.create(4, 1, 2, 3, 4)
		planned := c.report(c.leader()).ConfIndex
		late := &pdpb.Order{Step: &pdpb.Order_Change{Change: &pdpb.Change{
			ConfIndex: planned, Fence: &metapb.Fence{Term: 9, Number: 1}, Changes: []*pdpb.PeerChange{single(addLearner, newcomer)},
		}}}
		c.eventually("the fence is known", func() bool {
			c.instructLeader(&pdpb.Order{Step: &pdpb.Order_RaiseFence{RaiseFence: &pdpb.RaiseFence{Fence: &metapb.Fence{Term: 9, Number: 2}}}})
			return c.report(c.leader()).Fence.GetNumber() == 2
		})
		c.instructLeader(late)
		c.change(3, single(addLearner, newcomer)) // a later one counts
		if r := c.report(c.leader()); r.ConfIndex <= planned || r.Fence.Number != 3 {
			t.Errorf("the configuration is that of %d, under the fence %v", r.ConfIndex, r.Fence)
		}
		c.instructLeader(late)
		c.ask(1, putCall("key", "v"))
		if r := c.report(c.leader()); len(r.Peers) != 4 {
			t.Errorf("the members are %v", r.Peers)
		}
	})
}

func TestALeadershipIsTransferred(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		for range 4 {
			c.ask(1, putCall("key", "v"))
			former := c.leader()
			transferee := former%3 + 1
			c.eventually("the transferee leads", func() bool {
				l := c.leader()
				c.stores[l].Execute(&pdpb.Order{Shard: promised(), Step: &pdpb.Order_Transfer{Transfer: &pdpb.Transfer{
					To: c.report(transferee).Peer, ConfIndex: c.report(l).ConfIndex,
				}}})
				return c.leader() == transferee
			})
		}
	})
}

// Writes are refused while a leadership is on its way, so none is sent to a store
// that cannot take it.
func TestNoTransferToAnUnresponsiveStore(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.ask(1, putCall("key", "v"))
		transferee := c.leader()%3 + 1
		peer := c.report(transferee).Peer
		c.isolate(transferee)
		c.eventually("the leader misses it, and goes on writing", func() bool {
			leader := c.leader() // a busy machine may change it
			for range 20 {
				c.stores[leader].Execute(&pdpb.Order{Shard: promised(), Step: &pdpb.Order_Transfer{Transfer: &pdpb.Transfer{
					To: peer, ConfIndex: c.report(leader).ConfIndex,
				}}})
				if !c.call(leader, 1, putCall("key", "v")).GetPut().GetApplied() {
					return false
				}
			}
			return true
		})
	})
}

// A leader is removed while its applier lags. Writes follow the change in the log, and the
// replica is discarded before their results arrive.
func TestEveryRequestIsAnsweredWhenAReplicaIsDiscarded(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := newSingleStore(t, 1, 64<<20, 8<<20)
		h := a.replicas[1].running
		id, state, conf := h.raft.Identity(), h.machine.State(), h.machine.Configuration()
		conf.Departed = append(conf.Departed, id.Peer)
		h.machine.Close()
		h.view.Retain()
		h.machine = fsm.NewMachine(1, id.Peer, h.view, state, conf)
		a.put(1, "key", 1)
		for range 20 { // the applier does not run
			a.driver.Work(0)
			a.driver.Record()
		}
		if !a.appliers[0].jobs.waiting() {
			t.Fatal("the setup failed")
		}
		a.Execute(&pdpb.Order{Shard: promised(2), Step: &pdpb.Order_Discard{Discard: &pdpb.Discard{Peer: uint64(id.Peer)}}})
		a.runUntilIdle()
		a.wantResponses("key")
	})
}
