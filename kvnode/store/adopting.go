package store

import (
	"cmp"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/snapshot"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// A sealed replica begins the next generation where its formation says, and
// nowhere else (R20). Two that began below the base could elect each other, and
// what lies between would be lost. One whose state is another than the base, be
// it older or one that the formation left behind, asks those who are in the
// generation for theirs.

// want is a replica that needs a state to begin its generation with. The store's
// mutex guards it.
type want struct {
	dormant  *dormant
	promised *metapb.Shard
	asked    int // ticks until it asks again, and whom
}

// askEvery is how many ticks lie between two requests for a state.
const askEvery = 4

// adopt begins the generation of a formation with what a sealed replica has, or
// sees to it that it gets what it needs.
func (s *Store) adopt(l *lifecycle, promised *metapb.Shard) {
	f, d := promised.Formation, l.sealed
	if d.state.Applied != basis(f) || d.row.Space == 0 && f.BaseIndex > 0 {
		if l.want == nil || l.want.promised.Generation < promised.Generation {
			s.setWant(l, &want{dormant: d, promised: proto.CloneOf(promised)})
		}
		return
	}
	state, conf := d.state.InGeneration(f.Generation, f.AtMs), configuration(f)
	// What orders can no longer undo outlives the generation.
	conf.Fence, conf.Departed = d.conf.Fence, d.conf.Departed
	if f.BaseIndex == 0 { // nobody had begun any generation
		state = emptyState(promised)
		conf.Index = state.Applied.Index
	}
	begin := s.beginning(d, promised, conf)
	begin.state, begin.space, begin.anew = state, engine.Space(d.row.Space), true
	s.beginForming(begin)
}

// basis is the position from which all members of a formation start.
func basis(f *metapb.Formation) raftlog.Position {
	return raftlog.Position{Index: f.GetBaseIndex(), Term: f.GetBaseTerm()}
}

// beginning is a sealed replica about to act again.
func (s *Store) beginning(d *dormant, promised *metapb.Shard, conf shard.Configuration) *founding {
	row := &localpb.Replica{
		Shard: proto.CloneOf(promised), Peer: d.row.Peer, State: localpb.ReplicaState_REPLICA_STATE_RUNNING,
	}
	f := &founding{row: row.Shard, catalogue: row, conf: conf}
	if !conf.Votes(ident.PeerID(d.row.Peer)) {
		f.renamed = fmt.Sprintf("it was not there when generation %d was formed", promised.Generation)
	}
	return f
}

// askForStates asks the members of its generation, the source of the base
// first, for the state of each replica that needs one.
func (w *worker) askForStates() {
	w.store.mu.Lock()
	defer w.store.mu.Unlock()
	if w.store.wantCount == 0 {
		return
	}
	var wants []*want
	for id, l := range w.store.replicas {
		if l.want != nil && w.store.workerOf(id) == w {
			wants = append(wants, l.want)
		}
	}
	slices.SortFunc(wants, func(a, b *want) int { return cmp.Compare(a.dormant.shard(), b.dormant.shard()) })
	for _, each := range wants {
		if to := each.next(w.store.config.Store); to != 0 {
			own := ident.PeerID(each.dormant.row.Peer)
			o := w.outgoing(to.Store())
			o.envelopes = append(o.envelopes, transport.Envelope{
				Shard: each.dormant.shard(), Generation: each.promised.Generation, From: own, To: to, Want: true,
				Message: raftpb.Message{From: uint64(own), To: uint64(to)},
			})
		}
	}
}

// next is whom to ask now; nobody between two requests.
func (x *want) next(own ident.StoreID) ident.PeerID {
	turn := x.asked
	x.asked++
	if turn%askEvery != 0 {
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
		// It has the base and is no member. Of whom is asked only the store counts.
		source, others = len(others), append(others, ident.NewPeerID(from, 1, 1))
	}
	if len(others) == 0 {
		return 0
	}
	// The source comes first, and after each of the others.
	if turn /= askEvery; turn%2 == 0 && source >= 0 {
		return others[source]
	}
	return others[turn/2%len(others)]
}

// offerState sends the state of a replica to a name of its generation that has
// none. Any replica of the generation will do: none is below its base.
func (w *worker) offerState(h *hosted, m *transport.Envelope) {
	id := h.replica.Identity()
	if m.Generation != id.Generation || m.From.Store() == id.Peer.Store() || h.replica.Switching() {
		return
	}
	w.sendState(h, snapshot.Header{
		Shard: id.Shard, Generation: id.Generation, From: id.Peer, To: m.From,
		Message: h.replica.Offer(m.From), Wanted: true,
	})
}

// wants returns whose state a header announces, or why it is not welcome.
func (s *Store) wants(l *lifecycle, h *snapshot.Header) (*want, error) {
	x := l.want
	if x == nil || x.promised.Generation != h.Generation || x.dormant.row.Peer != uint64(h.To) || l.busy() {
		return nil, fmt.Errorf("store %v does not wait for a state of shard %v in generation %d", s.config.Store, h.Shard, h.Generation)
	}
	if at := h.Message.Snapshot.Metadata.Index; at < x.promised.Formation.BaseIndex {
		return nil, fmt.Errorf("the state ends at %d, and generation %d of shard %v begins at %d",
			at, h.Generation, h.Shard, x.promised.Formation.BaseIndex)
	}
	return x, nil
}

// begin has the replica that waits for a staged state start with it. Whatever
// it had before is dropped.
func (r *reception) begin() error {
	s, x := r.store, r.want
	f, err := r.founding()
	if err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		if l := s.lifecycleOf(r.header.Shard); l.want != x || l.busy() || s.stopping {
			err = fmt.Errorf("store %v no longer waits for a state of shard %v", s.config.Store, r.header.Shard)
		}
	}
	if err != nil {
		s.workerOf(r.header.Shard).applier.jobs.post(job{task: dropSnapshot{r}})
		return err
	}
	s.beginForming(f)
	return nil
}

// founding is the beginning of the generation with what was staged.
func (r *reception) founding() (*founding, error) {
	view, err := r.store.config.Engine.View(r.space)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	state, conf, err := shard.Load(view)
	if err != nil {
		return nil, err
	}
	m := &r.header.Message.Snapshot.Metadata
	if state.Generation != r.header.Generation || state.Applied != (raftlog.Position{Index: m.Index, Term: m.Term}) {
		return nil, fmt.Errorf("shard %v: what was staged is of generation %d and stands at %v; announced were %d and %d",
			r.header.Shard, state.Generation, state.Applied, r.header.Generation, m.Index)
	}
	f := r.store.beginning(r.want.dormant, r.want.promised, conf)
	f.state, f.space, f.former, f.reception = state, r.space, engine.Space(r.want.dormant.row.Space), r
	return f, nil
}
