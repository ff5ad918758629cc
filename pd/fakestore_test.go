package pd

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// fakeStore does what a store does towards the placement driver, over real
// connections, and keeps no data. The first member of a formation leads.
type fakeStore struct {
	t      *testing.T
	client *client.Client
	wake   chan struct{}

	mu       sync.Mutex
	identity *pdpb.RegisterRequest
	replicas map[uint64]*pdpb.ReplicaReport
	changed  map[uint64]bool
	// names reserved so far. Each shard has one for ever.
	names    map[uint64]uint64
	sequence uint64
	stores   []*metapb.Store
	version  uint64
	// saved describes its copy of the driver's records.
	saved        *pdpb.RecordsCopy
	instructions map[string]int
	// idle: it disregards instructions.
	idle bool
	// room is how many replicas it says that it takes, zero if it does not say.
	room uint32
	// diskBytes is the size of its empty disk, zero if it does not say.
	diskBytes uint64
	// groups, if any, let replicas move; discarded are those that are to be told
	// of as gone.
	groups    *fakeGroups
	discarded []uint64

	txnSyncOff     atomic.Bool   // as last instructed
	accessRevision atomic.Uint64 // as last instructed
}

// startStore registers a store and has it report until the test ends or stop
// is called.
func startStore(t *testing.T, endpoints []string, directory string) (s *fakeStore, stop func()) {
	t.Helper()
	s = newFakeStore(t, endpoints, directory)
	return s, s.run()
}

// startLimitedStore does so for one that takes no more than so many replicas.
func startLimitedStore(t *testing.T, endpoint, directory string, room uint32) {
	t.Helper()
	s := newFakeStore(t, []string{endpoint}, directory)
	s.room = room
	s.run()
}

func newFakeStore(t *testing.T, endpoints []string, directory string) *fakeStore {
	t.Helper()
	c, err := client.Open(endpoints, clientOptions)
	if err != nil {
		t.Fatal(err)
	}
	return &fakeStore{
		t: t, client: c, wake: make(chan struct{}, 1),
		identity: &pdpb.RegisterRequest{DirectoryId: directory, Boot: 1, Nonce: 77, Addr: directory + ":7600", NewestLevel: uint32(level.Newest)},
		replicas: map[uint64]*pdpb.ReplicaReport{}, changed: map[uint64]bool{}, names: map[uint64]uint64{},
		instructions: map[string]int{}, saved: &pdpb.RecordsCopy{},
	}
}

// run registers and reports in the background.
func (s *fakeStore) run() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var done sync.WaitGroup
	done.Go(func() {
		if err := s.live(ctx); ctx.Err() == nil {
			s.t.Errorf("store %s: %v", s.identity.DirectoryId, err)
		}
	})
	stop = func() { cancel(); done.Wait() }
	s.t.Cleanup(func() { stop(); _ = s.client.Close() })
	return stop
}

func (s *fakeStore) live(ctx context.Context) error {
	resp, err := s.client.Register(ctx, proto.CloneOf(s.identity))
	if err != nil {
		return err
	}
	s.mu.Lock()
	if s.identity.Store != 0 && s.identity.Store != resp.Store {
		s.t.Errorf("%s was store %d and is now store %d", s.identity.DirectoryId, s.identity.Store, resp.Store)
	}
	s.identity.Cluster, s.identity.Store = resp.Cluster, resp.Store
	identity := proto.CloneOf(s.identity)
	s.mu.Unlock()
	return s.client.Heartbeat(ctx, client.Heartbeat{
		Identity: identity, Interval: 200 * time.Millisecond, Wake: s.wake, Report: s.report, Obey: s.obey,
	})
}

// restart is a new process on the same directory: names are kept, and what ran
// runs again.
func (s *fakeStore) restart() (stop func()) {
	s.identity.Boot++
	s.identity.Nonce += 1000
	return s.run()
}

func (s *fakeStore) report(full bool) *pdpb.StoreReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	report := &pdpb.StoreReport{StoresVersion: s.version, Stats: &pdpb.StoreStats{MaxReplicas: s.room, CapacityBytes: s.diskBytes, AvailableBytes: s.diskBytes}}
	report.Copy = s.saved
	if s.groups != nil {
		clear(s.changed)
		return s.reportMoves(report)
	}
	for shard, r := range s.replicas {
		if full || s.changed[shard] {
			report.Replicas = append(report.Replicas, proto.CloneOf(r))
		}
	}
	clear(s.changed)
	return report
}

func (s *fakeStore) obey(resp *pdpb.Orders) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.txnSyncOff.Store(resp.TxnSyncOff)
	s.accessRevision.Store(resp.AccessRevision)
	copied := resp.Copy.GetVersion() != 0
	if copied {
		s.saved = &pdpb.RecordsCopy{Term: resp.Copy.Term, TermNonce: resp.Copy.TermNonce, Version: resp.Copy.Version}
	}
	if resp.StoresVersion > s.version {
		s.version, s.stores = resp.StoresVersion, resp.Stores
	}
	for _, instr := range resp.Orders {
		if s.groups != nil && instr.GetReserve() == nil {
			s.move(instr)
			continue
		}
		switch step := instr.Step.(type) {
		case *pdpb.Order_Reserve:
			s.instructions["reserve"]++
			if !s.idle {
				s.reserve(instr.Shard)
			}
		case *pdpb.Order_Form:
			s.instructions["form"]++
			s.form(instr.Shard)
		case *pdpb.Order_Seal:
			s.instructions["seal"]++
			s.seal(instr.Shard, step.Seal)
		}
	}
	if len(s.changed) > 0 || copied {
		select {
		case s.wake <- struct{}{}:
		default:
		}
	}
}

func (s *fakeStore) reserve(shard *metapb.Shard) {
	if s.names[shard.Id] == 0 {
		s.names[shard.Id] = s.mint()
	}
	s.set(&pdpb.ReplicaReport{Shard: shard.Id, Peer: s.names[shard.Id], State: pdpb.ReplicaState_REPLICA_STATE_RESERVED})
}

func (s *fakeStore) form(shard *metapb.Shard) {
	f := shard.Formation
	if !slices.ContainsFunc(f.Members, func(p *metapb.Peer) bool { return p.Id == s.names[shard.Id] }) {
		s.t.Errorf("shard %d was formed without the name that store %d reserved: %v", shard.Id, s.identity.Store, f)
		return
	}
	s.set(&pdpb.ReplicaReport{
		Shard: shard.Id, Peer: s.names[shard.Id], State: pdpb.ReplicaState_REPLICA_STATE_RUNNING,
		Epoch: &metapb.Epoch{Generation: f.Generation, Version: shard.Version},
		Level: f.Level, Term: 1, Leader: f.Members[0].Id, Peers: f.Members, ConfIndex: 1,
	})
}

// loseLogs is a new process on the same directory and another machine's memory:
// every replica has another name, and none leads.
func (s *fakeStore) loseLogs() (stop func()) {
	s.mu.Lock()
	s.identity.Boot++
	s.identity.Nonce += 1000
	for id, r := range s.replicas {
		lost := proto.CloneOf(r)
		lost.Peer, lost.Leader, lost.State = s.mint(), 0, pdpb.ReplicaState_REPLICA_STATE_JOINING
		lost.Applied = 10 * s.identity.Store
		s.names[id] = lost.Peer
		s.set(lost)
	}
	s.mu.Unlock()
	return s.run()
}

func (s *fakeStore) mint() uint64 {
	s.sequence++
	return uint64(ident.NewPeerID(ident.StoreID(s.identity.Store), ident.Boot(s.identity.Boot), s.sequence))
}

func (s *fakeStore) seal(shard *metapb.Shard, seal *pdpb.Seal) {
	r := proto.CloneOf(s.replicas[shard.Id])
	if r.State != pdpb.ReplicaState_REPLICA_STATE_SEALED {
		s.names[shard.Id] = s.mint()
	}
	r.Peer, r.State, r.Leader, r.Term = s.names[shard.Id], pdpb.ReplicaState_REPLICA_STATE_SEALED, 0, 0
	r.Sealed = &pdpb.SealReport{Generation: seal.Generation, Attempt: seal.Attempt, AppliedTerm: 1}
	s.set(r)
}

func (s *fakeStore) set(r *pdpb.ReplicaReport) {
	s.replicas[r.Shard] = r
	s.changed[r.Shard] = true
}

// lead has the store claim a shard in a term.
func (s *fakeStore) lead(shard, term uint64) {
	s.mu.Lock()
	r := proto.CloneOf(s.replicas[shard])
	r.Term, r.Leader = term, r.Peer
	s.set(r)
	s.mu.Unlock()
	s.wake <- struct{}{}
}

func (s *fakeStore) setIdle(idle bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idle = idle
}

// keeps reports whether the store has anything of a shard.
func (s *fakeStore) keeps(shard uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.names[shard] != 0
}

func (s *fakeStore) named() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.names)
}

func (s *fakeStore) instructed(step string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.instructions[step]
}

func (s *fakeStore) id() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.identity.Store
}

// knows is the address at which the store believes another to be.
func (s *fakeStore) knows(directory string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, other := range s.stores {
		if other.DirectoryId == directory {
			return other.Addr
		}
	}
	return fmt.Sprintf("nothing of %s", directory)
}
