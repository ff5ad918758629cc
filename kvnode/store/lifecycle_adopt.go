package store

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/snapshot"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// A sealed replica must reach the next generation's base before it starts that generation (R20). Otherwise two
// lagging replicas could elect a leader, and the entries that both lack would be lost.
//
// A lagging replica fetches the missing entries (journal_fetch.go). That fails if no store has them, or if the
// replica's history has diverged. The replica then gets a snapshot from a member of the new generation.

// snapshotRequest tracks a sealed replica's request for the data that it needs to start its next generation: missing
// log entries, or a snapshot. Store.mu guards it.
type snapshotRequest struct {
	sealed   *sealedReplica
	promised *metapb.Shard
	// ticks is how long the sealed replica has been asking for its missing data. It determines when to ask again, and
	// which member to ask.
	ticks int
	// entriesFailed says that catching up with journal entries has failed, so the replica needs a snapshot.
	entriesFailed bool
}

func newSnapshotRequest(d *sealedReplica, promised *metapb.Shard) *snapshotRequest {
	return &snapshotRequest{sealed: d, promised: proto.CloneOf(promised)}
}

// adopt starts a generation from a sealed replica's state. If that state is not at the generation's base, adopt
// applies the replica's tail, or requests the missing entries or a snapshot.
func (s *Store) adopt(l *lifecycle, promised *metapb.Shard) {
	if s.applyTail(l, promised) {
		return
	}
	f, d := promised.Formation, l.sealed
	if d.state.Applied != basePosition(f) || (d.row.Space == 0 && f.BaseIndex > 0) {
		if l.request == nil || l.request.promised.Generation < promised.Generation {
			s.setRequest(l, newSnapshotRequest(d, promised))
		}
		return
	}
	state, conf := d.state.InGeneration(f.Generation), configuration(f)
	// The new generation inherits the fence and the list of removed replica IDs, so that outdated membership changes
	// are still rejected.
	conf.Fence, conf.Departed = d.conf.Fence, d.conf.Departed
	if f.BaseIndex == 0 { // A base of zero means that no replica of the shard has ever run, so start without data.
		state = emptyState(promised)
		conf.Index = state.Applied.Index
	}
	begin := s.creationFromSealed(d, promised, conf)
	begin.state = state
	begin.space = engine.Space(d.row.Space)
	begin.writeState = true
	begin.late = d.caughtUp
	s.beginForming(begin)
}

// basePosition returns the log position from which all members of a generation start.
func basePosition(f *metapb.Formation) raftlog.Position {
	return raftlog.Position{Index: f.GetBaseIndex(), Term: f.GetBaseTerm()}
}

// creationFromSealed prepares the restart of a sealed replica in a new generation.
func (s *Store) creationFromSealed(d *sealedReplica, promised *metapb.Shard, conf fsm.Configuration) *creation {
	row := &localpb.Replica{
		Shard: proto.CloneOf(promised), Peer: d.row.Peer, State: localpb.ReplicaState_REPLICA_STATE_RUNNING,
	}
	f := &creation{row: row.Shard, catalogue: row, conf: conf}
	if !conf.Votes(ident.PeerID(d.row.Peer)) {
		f.rejoinReason = fmt.Sprintf("it missed the recovery that began generation %d", promised.Generation)
	}
	return f
}

func (w *worker) requestSnapshots() {
	w.store.mu.Lock()
	defer w.store.mu.Unlock()
	if w.store.requestCount == 0 {
		return
	}
	var wants []*snapshotRequest
	for id, l := range w.store.replicas {
		if l.request != nil && !l.busy() && l.incoming == nil && w.store.workerOf(id) == w {
			wants = append(wants, l.request)
		}
	}
	slices.SortFunc(wants, func(a, b *snapshotRequest) int { return cmp.Compare(a.sealed.shard(), b.sealed.shard()) })
	for _, each := range wants {
		if to := each.nextSource(w.store.config.Store); to != 0 {
			each.send(w, to)
		}
	}
}

// send queues a message that asks the given member for the missing entries or a snapshot.
func (x *snapshotRequest) send(w *worker, to ident.PeerID) {
	own := ident.PeerID(x.sealed.row.Peer)
	m := transport.Envelope{
		Shard: x.sealed.shard(), Generation: x.promised.Generation, From: own, To: to, Want: true,
		Message: raftmsg.Message{From: uint64(own), To: uint64(to)},
	}
	if x.wantsEntries() {
		x.addRequest(&m)
	}
	o := w.outgoing(to.Store())
	o.envelopes = append(o.envelopes, m)
}

// nextSource returns the replica to ask for the missing entries or a snapshot. It returns zero if no request is to be
// sent at this tick.
func (x *snapshotRequest) nextSource(own ident.StoreID) ident.PeerID {
	rotation := x.ticks
	x.ticks++
	if rotation%requestEveryTicks != 0 {
		return 0
	}
	var others []ident.PeerID
	for _, m := range x.promised.Formation.Members {
		if p := ident.PeerID(m.Id); p.Store() != own {
			others = append(others, p)
		}
	}
	from := ident.StoreID(x.promised.Formation.Source)
	source := slices.IndexFunc(others, func(p ident.PeerID) bool { return p.Store() == from })
	if source < 0 && from != own && from != 0 {
		// Formation.Source is a store that is known to have the missing data. Add it to the stores to ask, although
		// it is not a member. A placeholder replica ID is enough, because only the store in the ID matters.
		source = len(others)
		others = append(others, ident.NewPeerID(from, 1, 1))
	}
	if len(others) == 0 {
		return 0
	}
	// Choose where to ask for the missing data. Requests 0, 2, 4 and so on go to the source, the store that is known
	// to have the data. The remaining requests go to each of "others" in turn.
	rotation /= requestEveryTicks
	if rotation%2 == 0 && source >= 0 {
		return others[source]
	}
	return others[rotation/2%len(others)]
}

// serveSnapshotRequest sends a snapshot to a replica that needs one to start the generation. Any running replica of
// the generation may send it, because each has applied at least up to the base.
func (w *worker) serveSnapshotRequest(h *replicaHandle, m *transport.Envelope) {
	id := h.raft.Identity()
	if m.Generation != id.Generation || m.From.Store() == id.Peer.Store() || h.raft.Switching() || h.postpones(m) {
		return
	}
	w.startSnapshot(h, snapshot.Header{
		Shard: id.Shard, Generation: id.Generation, From: id.Peer, To: m.From,
		Message: h.raft.Offer(m.From), Wanted: true,
	})
}

// checkRequested returns the request that an incoming snapshot answers, or an error that says why the snapshot is
// refused.
func (s *Store) checkRequested(l *lifecycle, h *snapshot.Header) (*snapshotRequest, error) {
	x := l.request
	if x == nil || x.promised.Generation != h.Generation || x.sealed.row.Peer != uint64(h.To) || l.busy() {
		return nil, fmt.Errorf("store %v has not requested a snapshot of shard %v in generation %d", s.config.Store, h.Shard, h.Generation)
	}
	if at := h.Message.Snapshot.Metadata.Index; at < x.promised.Formation.BaseIndex {
		return nil, fmt.Errorf("the snapshot ends at %d, and generation %d of shard %v begins at %d",
			at, h.Generation, h.Shard, x.promised.Formation.BaseIndex)
	}
	return x, nil
}

// startGeneration starts a sealed replica in its new generation, from the received snapshot. The replica's old data
// is dropped if other replicas hold all its writes. Otherwise it is kept for an administrator (R63).
func (r *incomingSnapshot) startGeneration() error {
	s, x := r.store, r.request
	f, err := r.loadCreation()
	if err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		if l := s.lifecycleOf(r.header.Shard); l.request != x || l.busy() || s.stopping {
			err = fmt.Errorf("store %v no longer needs a snapshot of shard %v", s.config.Store, r.header.Shard)
		}
	}
	if err != nil {
		s.workerOf(r.header.Shard).applier.jobs.post(job{task: dropSnapshot{r}})
		return err
	}
	s.beginForming(f)
	return nil
}

// loadCreation checks the received snapshot, and returns the description of a replica that starts from it.
func (r *incomingSnapshot) loadCreation() (*creation, error) {
	view, err := r.store.config.Engine.View(r.space)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	state, conf, err := fsm.Load(view)
	if err != nil {
		return nil, err
	}
	m := &r.header.Message.Snapshot.Metadata
	if state.Generation != r.header.Generation || state.Applied != (raftlog.Position{Index: m.Index, Term: m.Term}) {
		return nil, fmt.Errorf("shard %v: the staged snapshot has generation %d and position %v, but its header has %d and %d",
			r.header.Shard, state.Generation, state.Applied, r.header.Generation, m.Index)
	}
	f := r.store.creationFromSealed(r.request.sealed, r.request.promised, conf)
	f.state = state
	f.space = r.space
	f.former = engine.Space(r.request.sealed.row.Space)
	f.incoming = r
	return f, nil
}
