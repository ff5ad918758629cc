package store

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// splitter plays the placement driver in a split of shard 1 into shards 2 and 3.
type splitter struct {
	*cluster
	parent *metapb.Shard
	keys   int
}

func newSplitter(t *testing.T, change func(*Config)) *splitter {
	x := newSplitterAt(t, level.Oldest, change)
	x.write(10)
	return x
}

// newSplitterAt has an empty parent that begins at a feature level.
func newSplitterAt(t *testing.T, at level.Level, change func(*Config)) *splitter {
	c := newClusterWith(t, 1, func(c *cluster) {
		c.level = at
		c.config = func(config *Config) {
			config.CopyHold = time.Millisecond
			change(config)
		}
	})
	return &splitter{cluster: c, parent: &metapb.Shard{
		Id: 1, Version: 1, Generation: 1, Range: &metapb.HashRange{Last: math.MaxUint32},
		Split: &metapb.Split{Attempt: 1, Fence: &metapb.Fence{Term: 1}, Children: []*metapb.SplitChild{
			{Shard: 2, Range: &metapb.HashRange{Last: math.MaxInt32}},
			{Shard: 3, Range: &metapb.HashRange{First: math.MaxInt32 + 1, Last: math.MaxUint32}},
		}},
	}}
}

func (x *splitter) write(keys int) {
	for range keys {
		x.ask(1, putCall(fmt.Sprint("key", x.keys), fmt.Sprint(x.keys)))
		x.keys++
	}
}

func (x *splitter) replica(store ident.StoreID, shard uint64) *pdpb.ReplicaReport {
	for _, r := range x.stores[store].Report() {
		if r.Shard == shard {
			return r
		}
	}
	return nil
}

// instruct repeats an instruction to some stores until each reports its shard as wanted.
func (x *splitter) instruct(instr *pdpb.Order, done func(*pdpb.ReplicaReport) bool, stores ...ident.StoreID) {
	x.t.Helper()
	instr = proto.CloneOf(instr)
	x.eventually(fmt.Sprintf("%T is done", instr.Step), func() bool {
		all := true
		for _, id := range stores {
			x.stores[id].Execute(instr)
			all = all && done(x.replica(id, instr.Shard.Id))
		}
		return all
	})
}

func atStage(stage pdpb.SplitStage) func(*pdpb.ReplicaReport) bool {
	return func(r *pdpb.ReplicaReport) bool { return r.GetSplit().GetStage() == stage }
}

func (x *splitter) prepare() {
	x.instruct(&pdpb.Order{Shard: x.parent, Step: &pdpb.Order_PrepareSplit{}}, atStage(pdpb.SplitStage_SPLIT_STAGE_PREPARED), 1, 2, 3)
	for _, c := range x.parent.Split.Children {
		for id := ident.StoreID(1); id <= 3; id++ {
			x.eventually("the child is building", func() bool { return x.replica(id, c.Shard) != nil })
			c.Members = append(c.Members, &metapb.Peer{Id: x.replica(id, c.Shard).Peer, Store: uint64(id)})
		}
	}
}

func (x *splitter) copy(stores ...ident.StoreID) {
	x.instruct(&pdpb.Order{Shard: x.parent, Step: &pdpb.Order_Mark{Mark: &pdpb.Mark{ConfIndex: 1}}}, atStage(pdpb.SplitStage_SPLIT_STAGE_COPIED), stores...)
}

// end returns the children's records.
func (x *splitter) end(stores ...ident.StoreID) (children []*metapb.Shard) {
	proven := func(r *pdpb.ReplicaReport) bool { return r.GetEnd() != nil }
	x.instruct(&pdpb.Order{Shard: x.parent, Step: &pdpb.Order_EndShard{EndShard: &pdpb.EndShard{ConfIndex: 1}}}, proven, stores...)
	proof := x.replica(stores[0], 1).End
	for _, c := range x.parent.Split.Children {
		children = append(children, x.parent.BegunChild(c, proof.Index, proof.Term))
	}
	return children
}

func (x *splitter) callChild(store ident.StoreID, child *metapb.Shard, r *kvpb.Request) *kvpb.Response {
	r.Target = &kvpb.Target{Shard: child.Id, Epoch: &metapb.Epoch{Generation: child.Generation, Version: child.Version}}
	responses := make(chan *kvpb.Response, 1)
	x.stores[store].Submit(&Request{Call: r, Respond: func(_ *Request, a *kvpb.Response) { responses <- a }})
	return <-responses
}

// check expects the child to have all keys in its range, and to refuse the others.
func (x *splitter) check(child *metapb.Shard) {
	x.t.Helper()
	for i := range x.keys {
		key := fmt.Sprint("key", i)
		hash := uint32(partition.Of([]byte(key)))
		x.eventually("the child answers for "+key, func() bool {
			for id := range x.stores {
				get := x.callChild(id, child, getCall(key))
				if child.Range.First <= hash && hash <= child.Range.Last {
					if get.GetError() == nil {
						return string(get.GetGet().GetValue()) == fmt.Sprint(i)
					}
				} else if outside(get) {
					return outside(x.callChild(id, child, putCall(key, "stray")))
				}
			}
			return false
		})
	}
}

func outside(r *kvpb.Response) bool {
	return strings.Contains(r.GetError().GetMessage(), "outside the hash range")
}

func (x *splitter) wantSpaces(n int) {
	x.t.Helper()
	for _, p := range x.parts {
		x.eventually(fmt.Sprintf("a store has %d spaces", n), func() bool { return len(p.engine.Spaces())-1 == n })
	}
}

func TestChildrenHaveTheWritesBeforeAndDuringTheSplit(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newSplitter(t, func(*Config) {})
		x.prepare()
		x.copy(1, 2, 3)
		x.write(10)
		x.restart(2)
		x.write(10)
		for _, child := range x.end(1, 2, 3) {
			x.check(child)
		}
		for id := range x.stores {
			for _, call := range []*kvpb.Request{getCall("key1"), putCall("key1", "late")} {
				d := x.call(id, 1, call).GetError()
				if d.GetReason() != kvpb.Reason_REASON_EPOCH_STALE || len(d.Successors) != 2 || d.Successors[1].Shard != 3 || d.Successors[1].Epoch.Version != 2 {
					t.Errorf("the parent on store %v answers %v", id, d)
				}
			}
		}
		x.wantSpaces(3)
	})
}

func TestDiscardingTheChildrenLeavesNothingOfASplit(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newSplitter(t, func(*Config) {})
		x.prepare()
		x.copy(1, 2, 3)
		for _, c := range x.parent.Split.Children {
			for _, m := range c.Members {
				discard := &pdpb.Order{Shard: x.parent.PlannedChild(c), Step: &pdpb.Order_Discard{Discard: &pdpb.Discard{Peer: m.Id}}}
				x.instruct(discard, func(r *pdpb.ReplicaReport) bool { return r == nil }, ident.StoreID(m.Store))
			}
		}
		x.wantSpaces(1)
		x.write(1)
	})
}

func TestASplitNeedsRoomForThreeSpaces(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newSplitter(t, func(c *Config) { c.MaxReplicas = 3 })
		x.instruct(&pdpb.Order{Shard: x.parent, Step: &pdpb.Order_PrepareSplit{}}, atStage(pdpb.SplitStage_SPLIT_STAGE_FAILED), 1, 2, 3)
		if reason := x.replica(1, 1).Split.Reason; !strings.Contains(reason, "--max-replicas") || x.replica(1, 2) != nil {
			t.Errorf("refused because %q, with the child %v", reason, x.replica(1, 2))
		}
	})
}

func TestABuildingChildOnASuspectDiskLosesItsCopyAndItsID(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var suspect error
		x := newSplitter(t, func(c *Config) { c.Suspect = suspect })
		x.prepare()
		x.copy(1, 2, 3)
		former := x.replica(3, 2).Peer
		suspect = errors.New("synced data is missing")
		x.restart(3)
		if r := x.replica(3, 1).Split; r.Stage != pdpb.SplitStage_SPLIT_STAGE_FAILED || x.replica(3, 2).Peer == former {
			t.Errorf("it reports %v and %v", r, x.replica(3, 2))
		}
	})
}

func isRunning(r *pdpb.ReplicaReport) bool {
	return r.GetState() == pdpb.ReplicaState_REPLICA_STATE_RUNNING
}

func TestAMemberWithoutACopyKeepsItsIDAndGetsASnapshot(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newSplitter(t, func(*Config) {})
		x.prepare()
		engine := x.stop(3)
		x.copy(1, 2)
		children := x.end(1, 2)
		x.start(3, engine.ProcessCrash())
		for _, child := range children {
			x.instruct(&pdpb.Order{Shard: child, Step: &pdpb.Order_Form{}}, isRunning, 3)
			if got, want := x.replica(3, child.Id).Peer, child.Formation.Members[2].Id; got != want {
				t.Errorf("it runs as %v, want %v", ident.PeerID(got), ident.PeerID(want))
			}
		}
		x.stop(1)
		x.check(children[1])
	})
}

func TestAChildIsCopiedFromItsEndedParent(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newSplitter(t, func(*Config) {})
		x.prepare()
		engine := x.stop(3)
		x.copy(1, 2)
		x.write(10)
		x.start(3, engine.ProcessCrash())
		x.eventually("store 3 has lost its copy", func() bool { return atStage(pdpb.SplitStage_SPLIT_STAGE_FAILED)(x.replica(3, 1)) })
		x.eventually("store 3 does not lead", func() bool {
			r := x.replica(3, 1)
			x.stores[3].Execute(&pdpb.Order{Shard: x.parent, Step: &pdpb.Order_Transfer{Transfer: &pdpb.Transfer{To: x.replica(1, 1).Peer, ConfIndex: 1}}})
			return r.Leader != 0 && r.Leader != r.Peer
		})
		children := x.end(1, 2, 3)
		x.stop(1)
		x.isolate(3) // no snapshot reaches it
		for _, child := range children {
			x.instruct(&pdpb.Order{Shard: child, Step: &pdpb.Order_Form{}}, func(r *pdpb.ReplicaReport) bool { return r.GetSealed() != nil }, 3)
			x.instruct(&pdpb.Order{Shard: child, Step: &pdpb.Order_CopyParent{}}, func(r *pdpb.ReplicaReport) bool { return r.Applied == child.Formation.BaseIndex }, 3)
			x.instruct(&pdpb.Order{Shard: child, Step: &pdpb.Order_Form{}}, isRunning, 3)
		}
		x.isolate(0)
		for _, child := range children {
			x.check(child)
			x.eventually("both stores have the same records", func() bool {
				return x.replica(3, child.Id).Keys == x.replica(2, child.Id).Keys
			})
		}
	})
}

func TestAChildIsCopiedFromAParentThatHasNotEndedOnlyInAForcedRecovery(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newSplitter(t, func(*Config) {})
		x.prepare()
		applied := x.replica(3, 1).Applied
		x.eventually("store 3 has all keys", func() bool {
			return x.replica(3, 1).Keys == x.replica(1, 1).Keys && x.replica(3, 1).Keys == x.replica(2, 1).Keys
		})
		engine := x.stop(3)
		x.copy(1, 2)
		child := x.end(1, 2)[1]
		x.stop(1)
		x.stop(2)
		x.start(3, engine.ProcessCrash())

		x.sealChild(child)
		s := x.stores[3]
		s.Execute(&pdpb.Order{Shard: proto.CloneOf(child), Step: &pdpb.Order_CopyParent{}})
		x.eventually("the instruction is handled", func() (idle bool) {
			s.update(3, func(l *lifecycle) { idle = !l.rescuing && !l.busy() })
			return idle
		})
		if r := x.replica(3, 3); r.Applied != 0 {
			t.Fatalf("it has copied a parent that has not ended: %v", r)
		}

		x.forceFromParent(child, applied)
		x.check(child)
	})
}

// sealChild begins the recovery of a child on store 3, which has no state of it.
func (x *splitter) sealChild(child *metapb.Shard) {
	child.Seal = &metapb.Seal{State: metapb.SealState_SEAL_STATE_SEALING, Attempt: 1}
	seal := &pdpb.Order{Shard: child, Step: &pdpb.Order_Seal{Seal: &pdpb.Seal{Generation: 2, Attempt: 1}}}
	x.instruct(seal, func(r *pdpb.ReplicaReport) bool { return r.GetSealed() != nil }, 3)
}

// forceFromParent recovers a sealed child from the parent on store 3, which has applied an index.
func (x *splitter) forceFromParent(child *metapb.Shard, applied uint64) {
	child.Seal.Recovery = &metapb.Recovery{DeadStores: []uint64{1, 2}}
	x.instruct(&pdpb.Order{Shard: child, Step: &pdpb.Order_CopyParent{}}, func(r *pdpb.ReplicaReport) bool { return r.Applied >= max(1, applied) }, 3)
	r := x.replica(3, child.Id)
	child.Generation, child.Formation = 3, &metapb.Formation{
		Generation: 3, Members: []*metapb.Peer{{Id: r.Peer, Store: 3}}, BaseIndex: r.Applied, BaseTerm: r.Sealed.AppliedTerm, Source: 3,
	}
	x.instruct(&pdpb.Order{Shard: child, Step: &pdpb.Order_Form{}}, isRunning, 3)
}
