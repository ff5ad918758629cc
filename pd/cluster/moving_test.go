package cluster

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// moved is a group of stores 1, 2 and 4 that store 3 has left at index 20.
func moved() (*metapb.Shard, map[ident.StoreID]*pdpb.ReplicaReport) {
	record := &metapb.Shard{Id: 1, Version: 1, Generation: 1, Stores: []uint64{1, 2, 3, 4}}
	reports := map[ident.StoreID]*pdpb.ReplicaReport{}
	for _, s := range []int{1, 2, 4} {
		r := running(1, s, 1, 7)
		r.Peers[2] = &metapb.Peer{Id: reserved(1, 4).Peer, Store: 4, Role: metapb.PeerRole_PEER_ROLE_VOTER}
		r.ConfIndex, r.Applied, r.Durable = 20, 25, 24
		r.Fence = &metapb.Fence{Term: 9, Number: 3}
		reports[ident.StoreID(s)] = r
	}
	return record, reports
}

func TestAStoreLeavesAShardOnlyOnceItCannotRejoin(t *testing.T) {
	fence := &metapb.Fence{Term: 9, Number: 3}
	for _, c := range []struct {
		name  string
		spoil func(*metapb.Shard, map[ident.StoreID]*pdpb.ReplicaReport)
		why   string
	}{
		{"all is done", func(*metapb.Shard, map[ident.StoreID]*pdpb.ReplicaReport) {}, ""},
		{"the leader does not report", func(_ *metapb.Shard, r map[ident.StoreID]*pdpb.ReplicaReport) { delete(r, 1) }, "no leader"},
		{"another generation is recorded", func(s *metapb.Shard, _ map[ident.StoreID]*pdpb.ReplicaReport) { s.Generation = 2 }, "etcd records 2"},
		{"an earlier instruction may come", func(_ *metapb.Shard, r map[ident.StoreID]*pdpb.ReplicaReport) { r[1].Fence.Number = 2 }, "fence"},
		{"an earlier term's instruction may come", func(_ *metapb.Shard, r map[ident.StoreID]*pdpb.ReplicaReport) {
			r[1].Fence = &metapb.Fence{Term: 8, Number: 30}
		}, "fence"},
		{"no fence was ever heard of", func(_ *metapb.Shard, r map[ident.StoreID]*pdpb.ReplicaReport) { r[1].Fence = nil }, "fence"},
		{"the configuration is joint", func(_ *metapb.Shard, r map[ident.StoreID]*pdpb.ReplicaReport) {
			r[1].Peers = append(r[1].Peers, &metapb.Peer{Id: 5, Store: 5, Role: metapb.PeerRole_PEER_ROLE_OUTGOING})
		}, "joint"},
		{"it is a learner still", func(_ *metapb.Shard, r map[ident.StoreID]*pdpb.ReplicaReport) {
			r[1].Peers = append(r[1].Peers, &metapb.Peer{Id: reserved(1, 3).Peer, Store: 3, Role: metapb.PeerRole_PEER_ROLE_LEARNER})
		}, "is a member"},
		{"a voter is silent", func(_ *metapb.Shard, r map[ident.StoreID]*pdpb.ReplicaReport) { delete(r, 4) }, "does not report"},
		{"a voter goes by another name", func(_ *metapb.Shard, r map[ident.StoreID]*pdpb.ReplicaReport) { r[2].Peer++ }, "does not report"},
		{"a voter is in another generation", func(_ *metapb.Shard, r map[ident.StoreID]*pdpb.ReplicaReport) { r[2].Epoch.Generation = 2 }, "in generation 2"},
		{"a voter has not applied it", func(_ *metapb.Shard, r map[ident.StoreID]*pdpb.ReplicaReport) { r[2].ConfIndex = 19 }, "not applied"},
		{"a voter has not synced it", func(_ *metapb.Shard, r map[ident.StoreID]*pdpb.ReplicaReport) { r[2].Durable = 19 }, "not synced"},
		{"the leader has not synced it", func(_ *metapb.Shard, r map[ident.StoreID]*pdpb.ReplicaReport) { r[1].Durable = 19 }, "not synced"},
	} {
		t.Run(c.name, func(t *testing.T) {
			record, reports := moved()
			c.spoil(record, reports)
			err := MayLeave(record, 3, fence, 1, func(id ident.StoreID) *pdpb.ReplicaReport { return reports[id] })
			if (c.why == "" && err != nil) || (c.why != "" && (err == nil || !strings.Contains(err.Error(), c.why))) {
				t.Errorf("got %v, want %q", err, c.why)
			}
		})
	}
}

func TestCreateAndDiscardFollowTheShardRecord(t *testing.T) {
	w := newWorld(t)
	w.form()
	w.register(4, 1)
	w.connect(4, 1)
	w.report(4, true)
	w.wants(w.instructions(4), "")

	promise := func(stores ...uint64) {
		s := proto.CloneOf(w.shards[1].record)
		s.Stores = stores
		w.ApplyShard(s, w.now)
	}
	promise(1, 2, 3, 4)
	w.wants(w.instructions(4), "Create 1")
	waiting := reserved(1, 4)
	waiting.State = pdpb.ReplicaState_REPLICA_STATE_WAITING
	waiting.Epoch = &metapb.Epoch{Generation: 1, Version: 1}
	w.report(4, false, waiting)
	w.wants(w.instructions(4), "")

	promise(1, 2, 3)
	w.wants(w.instructions(4), "Discard 1")
	if err := w.ApplyReport(w.sessions[4], &pdpb.StoreReport{Discarded: []uint64{1}}, w.now); err != nil {
		t.Fatal(err)
	}
	w.wants(w.instructions(4), "")

	// Of a member nothing is discarded, whatever was recorded.
	promise(1, 2)
	w.wants(w.instructions(3), "")
}

// Such a replica would be a dead member. It must be recreated before it is added to the group.
func TestAWaitingReplicaOfAnOldGenerationIsRecreated(t *testing.T) {
	w := newWorld(t)
	w.form()
	w.register(4, 1)
	w.connect(4, 1)
	waiting := reserved(1, 4)
	waiting.State = pdpb.ReplicaState_REPLICA_STATE_WAITING
	waiting.Epoch = &metapb.Epoch{Generation: 1, Version: 1}

	s := proto.CloneOf(w.shards[1].record)
	s.Generation, s.Stores = 2, []uint64{1, 2, 3, 4}
	s.Formation.Generation = 2
	w.ApplyShard(s, w.now)
	// No leader of the new generation has told who its members are.
	w.report(4, true)
	w.wants(w.instructions(4), "")
	w.report(4, false, waiting)
	w.wants(w.instructions(4), "")
	w.wants(w.Survey(w.now).Shard(1).Waiting, []ident.PeerID(nil))
	for store := 1; store <= 3; store++ {
		r := running(1, store, 1, 2<<32)
		r.Epoch.Generation = 2
		w.report(store, false, r)
	}
	w.wants(w.instructions(4), "Create 1")
	w.wants(w.Survey(w.now).Shard(1).Waiting, []ident.PeerID(nil))

	waiting = proto.CloneOf(waiting)
	waiting.Peer, waiting.Epoch.Generation = waiting.Peer+1, 2
	w.report(4, false, waiting)
	w.wants(w.instructions(4), "")
	w.wants(w.Survey(w.now).Shard(1).Waiting, []ident.PeerID{ident.PeerID(waiting.Peer)})
}

func TestAStoreThatLeftGetsNoFormInstruction(t *testing.T) {
	w := newWorld(t)
	w.form()
	r := running(1, 1, 1, 1)
	r.Peers, r.ConfIndex = r.Peers[:2], 2
	w.report(1, false, r)
	s := proto.CloneOf(w.shards[1].record)
	s.Stores = []uint64{1, 2}
	w.ApplyShard(s, w.now)
	w.wants(w.instructions(3), "Discard 1")
	w.report(3, true, running(2, 3, 2, 1))
	w.wants(w.instructions(3), "")
}

func TestFencesGrow(t *testing.T) {
	w := newWorld(t)
	first, second := w.NextFence(), w.NextFence()
	if !below(first, second) || below(second, first) || below(first, first) || !below(second, &metapb.Fence{Term: 10}) || !below(nil, first) {
		t.Errorf("%v and %v are not in order", first, second)
	}
}

func TestAStoreIsSafeToStopWhileAMajorityStays(t *testing.T) {
	w := newWorld(t)
	w.form()
	safe := func(store int, why string) {
		t.Helper()
		err := w.SafeToStop(ident.StoreID(store), w.now)
		if (why == "" && err != nil) || (why != "" && (err == nil || !strings.Contains(err.Error(), why))) {
			t.Errorf("store %d: got %v, want %q", store, err, why)
		}
	}
	for s := 1; s <= 3; s++ {
		safe(s, "")
	}
	// Store 3 has lost its log of shard 1 and has not rejoined.
	lost := running(1, 3, 0, 1)
	lost.State, lost.Peer = pdpb.ReplicaState_REPLICA_STATE_JOINING, lost.Peer+100
	w.report(3, false, lost)
	safe(1, "only 1 of the 3 voters")
	safe(3, "")

	// The leader has taken it in under the new name, and store 2 does not know.
	at := func(store, index int) *pdpb.ReplicaReport {
		r := running(1, store, 1, 1)
		r.Peers[2] = &metapb.Peer{Id: lost.Peer, Store: 3, Role: metapb.PeerRole_PEER_ROLE_VOTER}
		r.ConfIndex = uint64(index)
		if store == 3 {
			r.Peer = lost.Peer
		}
		return r
	}
	w.report(1, false, at(1, 5))
	w.report(3, false, at(3, 5))
	safe(1, "only 1 of the 3 voters")
	w.report(2, false, at(2, 5))
	safe(1, "")

	pending := at(2, 5)
	pending.ConfPending = true
	w.report(2, false, pending)
	safe(1, "about to change")
	w.report(2, false, at(2, 5))
	w.pass(2 * DefaultDisconnectedAfter)
	safe(1, "no leader")
}

// A follower that waits for a snapshot or lags far behind cannot help to commit writes.
func TestAStoreIsNotSafeToStopWhileAnotherCatchesUp(t *testing.T) {
	w := painted(t) // store 3 lacks 9,990 entries of shard 1
	for _, store := range []ident.StoreID{1, 2} {
		if err := w.SafeToStop(store, w.now); err == nil || !strings.Contains(err.Error(), "shard 1") {
			t.Errorf("store %v while store 3 lacks much of the log: %v", store, err)
		}
	}
	if err := w.SafeToStop(3, w.now); err != nil {
		t.Errorf("the store that lags: %v", err)
	}
	r := proto.CloneOf(w.stores[1].replicas[1])
	r.Followers[1].Match = r.Commit - 10 // of large values, beyond the log all the same
	r.NeedsSnapshot = []uint64{reserved(1, 3).Peer}
	w.report(1, false, r)
	if err := w.SafeToStop(2, w.now); err == nil || !strings.Contains(err.Error(), "shard 1") {
		t.Errorf("store 2 while store 3 needs a snapshot: %v", err)
	}
}

// For any reports: if a store is safe to stop, every replica's configuration has a majority of
// running voters on other stores.
func TestSafeToStopKeepsAMajorityOfEveryConfiguration(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		reports := map[ident.StoreID]*pdpb.ReplicaReport{}
		for s := 1; s <= 5; s++ {
			if !rapid.Bool().Draw(t, "reports") {
				continue
			}
			r := running(1, s, 1, 7)
			r.State = rapid.SampledFrom([]pdpb.ReplicaState{
				pdpb.ReplicaState_REPLICA_STATE_RUNNING, pdpb.ReplicaState_REPLICA_STATE_RUNNING, pdpb.ReplicaState_REPLICA_STATE_JOINING,
			}).Draw(t, "state")
			r.Peers = nil
			for _, m := range rapid.SliceOfDistinct(rapid.IntRange(1, 5), rapid.ID[int]).Draw(t, "voters") {
				r.Peers = append(r.Peers, &metapb.Peer{Id: reserved(1, m).Peer, Store: uint64(m), Role: metapb.PeerRole_PEER_ROLE_VOTER})
			}
			reports[ident.StoreID(s)] = r
		}
		stops := ident.StoreID(rapid.IntRange(1, 5).Draw(t, "stops"))
		v, now := &View{stores: map[ident.StoreID]*store{}}, time.Unix(1, 0)
		for id := ident.StoreID(1); id <= 5; id++ {
			v.stores[id] = &store{
				record: &metapb.Store{Id: uint64(id)}, hasFullReport: true, lastReport: now,
				replicas: map[ident.ShardID]*pdpb.ReplicaReport{1: reports[id]},
			}
		}
		if v.readinessAt(now).checkStop(&shard{record: &metapb.Shard{Id: 1, Generation: 1}}, v.stores[stops], reports) != nil {
			return
		}
		for _, holder := range reports {
			live := 0
			for _, p := range holder.Peers {
				r := reports[ident.StoreID(p.Store)]
				if ident.StoreID(p.Store) != stops && r != nil && r.State == pdpb.ReplicaState_REPLICA_STATE_RUNNING {
					live++
				}
			}
			if len(holder.Peers) > 0 && live <= len(holder.Peers)/2 {
				t.Fatalf("with store %v stopped, %v has %d live voters", stops, holder.Peers, live)
			}
		}
	})
}
