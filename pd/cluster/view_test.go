package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// world is a view with a clock that the test turns.
type world struct {
	*testing.T
	*View
	now      time.Time
	sessions map[int]Session
	version  uint64
}

// newWorld has three stores that have connected and told that they are empty,
// and two shards on all of them.
func newWorld(t *testing.T) *world {
	start := time.Unix(1_000_000, 0)
	settings := &pdpb.ClusterSettings{Shards: 2, ReplicationFactor: 3, InitialStores: 3}
	w := &world{T: t, View: New(0xc1, settings, 9, start), now: start, sessions: map[int]Session{}}
	w.SetLevel(level.Oldest)
	for i := 1; i <= 3; i++ {
		w.register(i, 1)
		w.connect(i, 1)
		w.report(i, true)
	}
	for _, s := range []*metapb.Shard{
		{Id: 1, Range: &metapb.HashRange{First: 0, Last: 1<<31 - 1}, Version: 1, Stores: []uint64{1, 2, 3}},
		{Id: 2, Range: &metapb.HashRange{First: 1 << 31, Last: 1<<32 - 1}, Version: 1, Stores: []uint64{2, 3, 1}},
	} {
		w.ApplyShard(s, w.now)
	}
	w.SetBootstrapped()
	return w
}

func (w *world) register(store int, boot uint64) {
	w.version++
	w.ApplyStore(&metapb.Store{
		Id: uint64(store), Addr: fmt.Sprintf("10.0.0.%d:7600", store), State: metapb.StoreState_STORE_STATE_UP,
		Boot: boot, Nonce: boot * 10, DirectoryId: fmt.Sprintf("dir-%d", store),
	}, w.version)
}

func identity(store int, boot uint64) *pdpb.RegisterRequest {
	return &pdpb.RegisterRequest{
		Cluster: 0xc1, Store: uint64(store), DirectoryId: fmt.Sprintf("dir-%d", store), Boot: boot, Nonce: boot * 10, NewestLevel: uint32(level.Oldest),
	}
}

func (w *world) connect(store int, boot uint64) {
	w.Helper()
	session, err := w.Connect(identity(store, boot))
	if err != nil {
		w.Fatal(err)
	}
	w.sessions[store] = session
}

func (w *world) report(store int, full bool, replicas ...*pdpb.ReplicaReport) {
	w.Helper()
	if err := w.ApplyReport(w.sessions[store], &pdpb.StoreReport{Full: full, Replicas: replicas}, w.now); err != nil {
		w.Fatal(err)
	}
}

func (w *world) pass(d time.Duration) { w.now = w.now.Add(d) }

func reserved(shard, store int) *pdpb.ReplicaReport {
	return &pdpb.ReplicaReport{
		Shard: uint64(shard), Peer: uint64(ident.NewPeerID(ident.StoreID(store), 1, uint64(shard))),
		State: pdpb.ReplicaState_REPLICA_STATE_RESERVED,
	}
}

// running is a replica of generation 1 that knows who leads it.
func running(shard, store, leader int, term uint64) *pdpb.ReplicaReport {
	r := reserved(shard, store)
	r.State = pdpb.ReplicaState_REPLICA_STATE_RUNNING
	r.Epoch = &metapb.Epoch{Generation: 1, Version: 1}
	r.Term, r.ConfIndex = term, 1
	if leader > 0 {
		r.Leader = reserved(shard, leader).Peer
	}
	for s := 1; s <= 3; s++ {
		r.Peers = append(r.Peers, &metapb.Peer{Id: reserved(shard, s).Peer, Store: uint64(s), Role: metapb.PeerRole_PEER_ROLE_VOTER})
	}
	return r
}

// form has both shards formed, led by store 1 and 2, and heard of.
func (w *world) form() {
	for s := 1; s <= 3; s++ {
		w.report(s, false, reserved(1, s), reserved(2, s))
	}
	for _, sh := range w.Due(w.now) {
		f := w.Formation(ident.ShardID(sh.Id), w.now)
		w.ApplyShard(&metapb.Shard{Id: sh.Id, Range: sh.Range, Version: 1, Generation: 1, Stores: sh.Stores, Formation: f}, w.now)
	}
	for s := 1; s <= 3; s++ {
		w.report(s, false, running(1, s, 1, 1), running(2, s, 2, 1))
	}
}

func (w *world) instructions(store int) string {
	var words []string
	for _, instr := range w.Instructions(w.sessions[store]) {
		words = append(words, fmt.Sprintf("%T %d", instr.Step, instr.Shard.Id))
	}
	return strings.NewReplacer("*pdpb.Order_", "").Replace(strings.Join(words, ", "))
}

func (w *world) wants(got, want any) {
	w.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.Errorf("got %v, want %v", got, want)
	}
}

func TestAShardIsReservedFormedAndStarted(t *testing.T) {
	w := newWorld(t)
	w.wants(w.phase(w.now), PhaseForming)
	w.wants(w.instructions(1), "Reserve 1, Reserve 2")

	w.report(1, false, reserved(1, 1))
	w.wants(w.instructions(1), "Reserve 2")
	w.report(2, false, reserved(1, 2))
	w.wants(len(w.Due(w.now)), 0) // store 3 has named nothing yet
	w.report(3, false, reserved(1, 3))
	w.wants(len(w.Due(w.now)), 1)

	f := w.Formation(1, w.now)
	w.wants(len(f.Members), 3)
	w.ApplyShard(&metapb.Shard{
		Id: 1, Range: &metapb.HashRange{Last: 1<<31 - 1}, Version: 1, Generation: 1,
		Stores: []uint64{1, 2, 3}, Formation: f,
	}, w.now)
	w.wants(w.instructions(1), "Form 1, Reserve 2")
	w.report(1, false, running(1, 1, 0, 0))
	w.wants(w.instructions(1), "Reserve 2")
	w.wants(w.instructions(3), "Form 1, Reserve 2")
}

// Store 3 dies after the shards are planned and before it reports any replica ID.
func TestAShardIsFormedWithoutLostStores(t *testing.T) {
	w := newWorld(t)
	w.pass(DefaultDownAfter)
	w.report(1, false, reserved(1, 1))
	w.report(2, false, reserved(1, 2))
	w.wants(len(w.Due(w.now)), 0) // it may come yet
	w.pass(time.Second)
	w.wants(len(w.Due(w.now)), 1)
	w.wants(len(w.Formation(1, w.now).Members), 2)
	w.pass(DefaultDownAfter)
	w.wants(len(w.Due(w.now)), 0) // and now no store is left
}

func TestStaleReportsCauseNoInstructions(t *testing.T) {
	w := newWorld(t)
	w.connect(1, 1) // a new stream that has told nothing yet
	w.wants(w.instructions(1), "")
	w.report(2, false, reserved(1, 2))
	w.report(3, false, reserved(1, 3))
	w.wants(len(w.Due(w.now)), 0)

	err := w.ApplyReport(w.sessions[1], &pdpb.StoreReport{Replicas: list(reserved(1, 1))}, w.now)
	if err == nil {
		t.Error("a stream began with a delta")
	}
	w.report(1, true, reserved(1, 1))
	w.wants(len(w.Due(w.now)), 1)
}

func TestAReplicaIDMustBelongToItsStore(t *testing.T) {
	w := newWorld(t)
	stolen, future := reserved(1, 2), reserved(1, 1)
	future.Peer = uint64(ident.NewPeerID(1, 2, 1)) // boot 2 has not been registered
	for _, r := range list(stolen, future) {
		w.report(1, false, r)
		w.wants(w.instructions(1), "Reserve 1, Reserve 2")
	}
}

func TestAStoreHasOneActiveStream(t *testing.T) {
	w := newWorld(t)
	old := w.sessions[1]
	w.connect(1, 1)
	if err := w.ApplyReport(old, &pdpb.StoreReport{Full: true}, w.now); !errors.Is(err, ErrSuperseded) {
		t.Errorf("an old stream was heard: %v", err)
	}
	young := w.sessions[1]
	w.register(1, 2)
	if err := w.ApplyReport(young, &pdpb.StoreReport{Full: true}, w.now); !errors.Is(err, ErrSuperseded) {
		t.Errorf("the process before the last start was heard: %v", err)
	}
}

func TestAHeartbeatWithAFalseIdentityIsRefused(t *testing.T) {
	w := newWorld(t)
	for name, spoil := range map[string]func(*pdpb.RegisterRequest){
		"wrong cluster":      func(r *pdpb.RegisterRequest) { r.Cluster = 5 },
		"is not registered":  func(r *pdpb.RegisterRequest) { r.Store = 9 },
		"data directory":     func(r *pdpb.RegisterRequest) { r.DirectoryId = "copy" },
		"another start":      func(r *pdpb.RegisterRequest) { r.Boot = 7 },
		"copy of its data d": func(r *pdpb.RegisterRequest) { r.Nonce = 7 },
	} {
		id := identity(1, 1)
		spoil(id)
		if _, err := w.Connect(id); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("wanted a refusal with %q, got %v", name, err)
		}
	}
	if _, err := w.Connect(nil); err == nil {
		t.Error("a stream without an identity was accepted")
	}
}

func TestWatchersReceiveTheLatestStateOnce(t *testing.T) {
	w := newWorld(t)
	w.form()
	all := w.Routes(nil, w.now)
	if !all.Full || len(all.Routes) != 2 || len(all.Stores) != 3 {
		t.Fatalf("the first update is %v", all)
	}
	w.wants(w.Routes(all.Version, w.now), (*pdpb.RouteUpdate)(nil))

	// Shard 2 changes its leader three times before the watcher looks again.
	for term, leader := range []int{3, 1, 3} {
		w.report(leader, false, running(2, leader, leader, uint64(term)+2))
	}
	delta := w.Routes(all.Version, w.now)
	if delta.Full || len(delta.Routes) != 1 || len(delta.Stores) != 0 {
		t.Fatalf("the delta is %v", delta)
	}
	w.wants(delta.Routes[0].Leader, reserved(2, 3).Peer)
	w.wants(delta.Routes[0].Term, 4)

	// A report that says nothing new is no change.
	w.report(3, false, running(2, 3, 3, 4))
	w.wants(w.Routes(delta.Version, w.now), (*pdpb.RouteUpdate)(nil))

	// Another term, or a future that this one has not seen: all again.
	for _, from := range []*pdpb.RouteVersion{{Revision: 8, Counter: 1}, {Revision: 9, Counter: 1 << 40}} {
		if u := w.Routes(from, w.now); !u.Full {
			t.Errorf("went on from %v", from)
		}
	}

	w.register(1, 2)
	if u := w.Routes(delta.Version, w.now); u.Full || len(u.Stores) != 3 || len(u.Routes) != 0 {
		t.Errorf("after a change of a store came %v", u)
	}
}

func TestStoreStateFollowsHeartbeatAge(t *testing.T) {
	w := newWorld(t)
	state := func() metapb.StoreState { return w.StoreStatuses(w.now)[0].Store.State }
	w.wants(state(), metapb.StoreState_STORE_STATE_UP)
	w.pass(DefaultDisconnectedAfter + time.Second)
	w.wants(state(), metapb.StoreState_STORE_STATE_DISCONNECTED)
	w.pass(DefaultDownAfter)
	w.wants(state(), metapb.StoreState_STORE_STATE_DOWN)
	w.report(1, false)
	w.wants(state(), metapb.StoreState_STORE_STATE_UP)
}

func TestAStoreThatHasNotReportedDoesNotLookEmpty(t *testing.T) {
	w := newWorld(t)
	w.register(4, 1)
	w.ApplyShard(&metapb.Shard{Id: 1, Range: &metapb.HashRange{Last: 1<<31 - 1}, Version: 1, Generation: 1, Stores: []uint64{1, 2, 4}}, w.now)
	w.wants(w.StoreStatuses(w.now)[3].Replicas, uint32(1))
}

func TestFullyReplicatedFollowsTheReplicaSetting(t *testing.T) {
	w := newWorld(t)
	w.form()
	w.wants(w.Summary(w.now).ShardsFullyReplicated, 2)
	w.SetReplicas(5)
	w.wants(w.Summary(w.now).ShardsFullyReplicated, 0)
	w.wants(w.Summary(w.now).ReplicasWanted, 5)
	w.SetReplicas(1)
	w.wants(w.Summary(w.now).ShardsFullyReplicated, 2)
}

func TestAShardAheadOfItsRecordGetsNoInstructions(t *testing.T) {
	w := newWorld(t)
	w.report(1, false, running(1, 1, 1, 4)) // generation 1; etcd says 0
	w.wants(w.instructions(2), "Reserve 2")
}

// A store's instructions are derived from its own shards only. They must match a scan of all
// shards, however shards move.
func TestThePerStoreIndexMissesNoInstruction(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newWorld(t)
		w.form()
		w.register(4, 1)
		w.connect(4, 1)
		w.report(4, true)
		for range rapid.IntRange(1, 12).Draw(rt, "steps") {
			id := rapid.IntRange(1, 2).Draw(rt, "shard")
			store := rapid.IntRange(1, 4).Draw(rt, "store")
			switch rapid.IntRange(0, 3).Draw(rt, "what") {
			case 0:
				record := proto.CloneOf(w.shards[ident.ShardID(id)].record)
				record.Stores = rapid.SliceOfNDistinct(rapid.Uint64Range(1, 4), 1, 4, rapid.ID[uint64]).Draw(rt, "stores")
				w.ApplyShard(record, w.now)
			case 1:
				w.report(store, false, running(id, store, 1, 1))
			case 2:
				lost := running(id, store, 0, 0)
				lost.State = pdpb.ReplicaState_REPLICA_STATE_JOINING
				w.report(store, false, lost)
			case 3:
				w.connect(store, 1)
				w.report(store, true)
			}
			for n, session := range w.sessions {
				var want []*pdpb.Order
				for _, sh := range w.sortedShards() {
					s := w.stores[ident.StoreID(n)]
					if instr := cmp.Or(sh.instruction(s), w.admission(sh, s)); instr != nil {
						want = append(want, instr)
					}
				}
				if got := w.Instructions(session); len(got) != len(want) || !slices.EqualFunc(got, want, func(a, b *pdpb.Order) bool { return proto.Equal(a, b) }) {
					rt.Fatalf("store %d is instructed %v, want %v", n, got, want)
				}
			}
		}
	})
}

// succeed has the next driver lead, which knows only what was recorded.
func (w *world) succeed() {
	successor := New(0xc1, w.settings, w.revision+1, w.now)
	for _, s := range w.sortedStores() {
		successor.ApplyStore(s.record, s.version)
	}
	for _, sh := range w.sortedShards() {
		successor.ApplyShard(sh.record, w.now)
	}
	successor.SetBootstrapped()
	w.View = successor
}

func TestARemovedStoreIsListedWithoutReplicas(t *testing.T) {
	w := newWorld(t)
	w.form()
	w.ApplyStore(&metapb.Store{Id: 1, State: metapb.StoreState_STORE_STATE_REMOVED}, 100)
	if s := w.StoreStatuses(w.now)[0]; s.Replicas != 0 || s.Leaders != 0 {
		t.Errorf("listed as %v", s)
	}
}
