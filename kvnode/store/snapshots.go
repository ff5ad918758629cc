package store

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/kvnode/snapshot"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/engine"
)

// A state takes the place of a replica's own in steps, each of which may be its
// last before a crash (R27):
//
//	Receive    a handler stages what comes; the engine forgets it in a crash
//	Finish     the handler makes a space of it, which the catalogue does not
//	           name: the next start drops it
//	arrived    the worker offers it to raft, which takes it or does not
//	install    the applier names it in the catalogue, in one synced batch, and
//	           drops the former space; a start finds the log behind its state
//	installed  the worker publishes that the log begins anew, and answers

// Carrier carries states to other stores.
type Carrier interface {
	// Carry takes a job and ends it, some time. If it reports false, the job
	// stays the caller's.
	Carry(j *snapshot.Job) bool
}

// maxReceptions bounds the states that are received at once.
const maxReceptions = 4

var errNoCarrier = errors.New("as many states as may be are on their way already")

// sendSnapshot passes on a state that raft asks for. However it ends, raft is
// told (P-9).
func (w *worker) sendSnapshot(m *shard.Message) {
	w.sendState(w.replicas[m.Shard], snapshot.Header{
		Shard: m.Shard, Generation: m.Generation,
		From: ident.PeerID(m.From), To: ident.PeerID(m.To), Message: m.Message,
	})
}

func (w *worker) sendState(h *hosted, header snapshot.Header) {
	j := &snapshot.Job{Header: header, View: h.view}
	j.Done = func(err error) { w.inbox.post(&snapshotSent{h, j, err}) }
	if !w.store.beginSending(h, j) {
		return // raft hears of the end of the one that is on its way
	}
	h.view.Retain()
	if c := w.store.config.Snapshots; c == nil || !c.Carry(j) {
		j.End(errNoCarrier)
	}
}

// beginSending reports whether no state is on its way to the follower yet.
func (s *Store) beginSending(h *hosted, j *snapshot.Job) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h.sending[j.To] != nil {
		return false
	}
	if h.sending == nil {
		h.sending = map[ident.PeerID]*snapshot.Job{}
	}
	h.sending[j.To] = j
	return true
}

// snapshotSent says how the sending of a state ended.
type snapshotSent struct {
	hosted *hosted
	job    *snapshot.Job
	err    error
}

func (e *snapshotSent) happen(w *worker) {
	w.store.mu.Lock()
	delete(e.hosted.sending, e.job.To)
	w.store.mu.Unlock()
	w.store.meter.snapshotSent(e.job.Sent.Load(), e.err)
	if w.replicas[e.hosted.shard] == e.hosted {
		e.hosted.replica.SnapshotSent(e.job.To, e.err == nil)
		w.touch(e.hosted)
	}
}

// reception is a state on its way in. It belongs to its handler until Finish,
// then to the worker, and to the applier.
type reception struct {
	store  *Store
	hosted *hosted // nil if it is wanted
	want   *want   // nil if it is for a replica that runs
	header snapshot.Header
	stage  *snapshot.Stage
	bytes  atomic.Uint64

	space engine.Space // once it is staged whole
	done  func(installed bool)
}

// Receive opens a stage for a state that another store sends, if a replica
// here is behind it.
func (s *Store) Receive(h snapshot.Header) (snapshot.Reception, error) {
	if err := level.Check("store "+s.config.Store.String(), s.config.Raft.Newest, h.Level); err != nil {
		return nil, err
	}
	r := &reception{store: s, header: h}
	if err := s.beginReceiving(r); err != nil {
		return nil, err
	}
	var err error
	if r.stage, err = snapshot.Begin(s.config.Engine, h); err != nil {
		r.leave()
		return nil, err
	}
	return r, nil
}

func (s *Store) beginReceiving(r *reception) error {
	h := &r.header
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.lifecycleOf(h.Shard)
	hosted := l.running
	switch {
	case s.stopping:
		return fmt.Errorf("store %v is stopping", s.config.Store)
	case hosted == nil && !h.Wanted:
		return fmt.Errorf("store %v hosts no replica of shard %v", s.config.Store, h.Shard)
	case l.incoming != nil:
		return fmt.Errorf("store %v receives a state of shard %v already", s.config.Store, h.Shard)
	case s.incomingCount >= maxReceptions:
		return fmt.Errorf("store %v receives %d states already", s.config.Store, maxReceptions)
	}
	if h.Wanted {
		var err error
		if r.want, err = s.wants(l, h); err == nil {
			l.incoming = r
			s.incomingCount++
		}
		return err
	}
	id := hosted.status.Load().Identity
	if id.Peer != h.To || id.Generation != h.Generation {
		return fmt.Errorf("the state is for %v in generation %d; store %v hosts %v in generation %d of shard %v",
			h.To, h.Generation, s.config.Store, id.Peer, id.Generation, h.Shard)
	}
	if at, own := h.Message.Snapshot.Metadata.Index, hosted.appliedIndex.Load(); at <= own {
		s.workerOf(h.Shard).inbox.post(stateReached{hosted, *h})
		return fmt.Errorf("the state ends at %d, and store %v has applied %d of shard %v", at, s.config.Store, own, h.Shard)
	}
	r.hosted = hosted
	l.incoming = r
	s.incomingCount++
	return nil
}

// stateReached says that a leader offers a state that is nothing new here.
type stateReached struct {
	hosted *hosted
	header snapshot.Header
}

func (e stateReached) happen(w *worker) {
	if w.replicas[e.hosted.shard] == e.hosted {
		e.hosted.replica.Reached(e.header.Generation, e.header.Message)
		w.touch(e.hosted)
	}
}

// leave makes room for the next state.
func (r *reception) leave() {
	r.store.update(r.header.Shard, func(l *lifecycle) {
		if l.incoming == r {
			l.incoming = nil
			r.store.incomingCount--
			r.store.prune(l)
		}
	})
}

// Take implements snapshot.Reception.
func (r *reception) Take(c *peerpb.SnapshotChunk) error {
	err := r.stage.Take(c)
	r.bytes.Store(r.stage.Bytes())
	return err
}

// Finish implements snapshot.Reception.
func (r *reception) Finish(done func(installed bool)) error {
	space, err := r.stage.Finish()
	if err != nil {
		r.Abort()
		return err
	}
	r.space, r.done = space, done
	if r.want != nil {
		return r.begin()
	}
	r.store.workerOf(r.header.Shard).inbox.post(arrived{r})
	return nil
}

// Abort implements snapshot.Reception.
func (r *reception) Abort() {
	r.stage.Abort()
	r.leave()
}

// arrived says that a state is staged whole.
type arrived struct{ *reception }

func (e arrived) happen(w *worker) {
	h := e.hosted
	staged := &shard.Staged{Generation: e.header.Generation, Message: e.header.Message, Owner: e.reception}
	if w.replicas[h.shard] != h || !h.awake || !h.replica.Restore(staged) {
		w.applier.jobs.post(job{task: dropSnapshot{e.reception}})
		return
	}
	w.touch(h)
}

// installSnapshot names a staged state in the catalogue in place of the replica's own.
type installSnapshot struct {
	hosted *hosted
	staged *shard.Staged
}

func (t installSnapshot) execute(a *applier) bool {
	e, err := a.switchTo(t.hosted, t.staged.Owner.(*reception), t.staged)
	if err != nil {
		a.store.fault("install a snapshot", err)
		return false
	}
	a.worker.inbox.post(e)
	return true
}

func (a *applier) switchTo(h *hosted, r *reception, staged *shard.Staged) (*installed, error) {
	e := a.store.config.Engine
	view, err := e.View(r.space)
	if err != nil {
		return nil, err
	}
	state, conf, err := shard.Load(view)
	if err == nil {
		err = fits(h, state, conf, staged)
	}
	if err == nil {
		err = a.name(h, r)
	}
	if err != nil {
		view.Release()
		return nil, err
	}
	former := h.machine
	view.Retain() // one holder is the machine, the other h
	h.machine = shard.NewMachine(h.shard, r.header.To, view, state, conf)
	space := former.Space()
	former.Close()
	// Reads that pinned the former state finish on it.
	return &installed{
		hosted: h, reception: r, view: view, conf: conf, state: state, nextDue: h.machine.NextDue(),
	}, e.DropSpace(space)
}

// fits checks that what was staged is what raft decided on.
func fits(h *hosted, state shard.State, conf shard.Configuration, staged *shard.Staged) error {
	own, said := h.machine.State(), staged.Message.Snapshot.Metadata.ConfState
	switch {
	case state.Generation != own.Generation:
		return fmt.Errorf("shard %v is of generation %d, what was staged of generation %d", h.shard, own.Generation, state.Generation)
	case state.Applied != staged.At():
		return fmt.Errorf("shard %v: what was staged stands at %v, its metadata says %v", h.shard, state.Applied, staged.At())
	case state.Applied.Index <= own.Applied.Index:
		return fmt.Errorf("shard %v stands at %v, what was staged at %v", h.shard, own.Applied, state.Applied)
	}
	if err := conf.Equivalent(said); err != nil {
		return fmt.Errorf("shard %v: what was staged has another configuration than its metadata: %w", h.shard, err)
	}
	return nil
}

// name makes the catalogue say that the replica's space is the staged one.
func (a *applier) name(h *hosted, r *reception) error {
	b := a.store.config.Engine.NewBatch()
	defer b.Release()
	putReplica(b, &localpb.Replica{
		Shard: h.row, Peer: uint64(r.header.To),
		State: localpb.ReplicaState_REPLICA_STATE_RUNNING, Space: uint32(r.space),
	})
	return a.store.config.Engine.Commit(b, true)
}

// dropSnapshot drops the space of a state that nobody needs.
type dropSnapshot struct{ *reception }

func (r dropSnapshot) execute(a *applier) bool {
	if err := a.store.config.Engine.DropSpace(r.space); err != nil {
		a.store.fault("drop a useless snapshot", err)
		return false
	}
	r.leave()
	r.done(false)
	return true
}

// installed says that a replica's state is now another one, for good.
type installed struct {
	hosted    *hosted
	reception *reception
	view      engine.View
	conf      shard.Configuration
	state     shard.State
	nextDue   uint64
}

func (e *installed) happen(w *worker) {
	h := e.hosted
	if w.replicas[h.shard] != h {
		// It was sealed meanwhile; what its applier then told is this state.
		e.view.Release()
		e.reception.leave()
		e.reception.done(true)
		return
	}
	w.store.mu.Lock()
	former := h.view
	h.view = e.view
	w.store.mu.Unlock()
	former.Release()
	h.publish(e.state, e.nextDue) // the applier has nothing of the replica until it is told of the switch
	h.replica.Installed(e.conf, &w.out)
	h.describe()
	w.store.log.Info("a replica was brought up by a snapshot", "shard", h.shard, "replica", e.reception.header.To,
		"from", e.reception.header.From, "at", e.state.Applied.Index, "bytes", e.reception.bytes.Load())
	w.store.meter.snapshotReceived(e.reception.bytes.Load())
	e.reception.leave()
	w.feedBacklog()
	w.touch(h)
	e.reception.done(true)
}

// abandon lets go of what the event brought, when the store stops.
func (e *installed) abandon() { e.view.Release() }

// giveUp has the space of a state dropped that raft did not take.
func (w *worker) giveUp(s *shard.Staged) {
	w.applier.jobs.post(job{task: dropSnapshot{s.Owner.(*reception)}})
}
