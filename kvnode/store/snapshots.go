package store

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/coverage"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/snapshot"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// A snapshot is installed in steps, and a crash may follow any of them (R27):
//
//  1. Receive: the stream's handler stores the chunks temporarily. A crash discards them.
//  2. Finish: the handler turns the chunks into a new space. A restart at this point drops that space.
//  3. snapshotStaged: the worker offers the snapshot to Raft, which may refuse it.
//  4. installSnapshot: the applier durably assigns the new space to the replica, and drops the old space. A restart
//     at this point finds a Raft log that is older than the data.
//  5. snapshotInstalled: the worker resets the Raft log, and acknowledges the snapshot.

// Carrier sends snapshots to other stores.
type Carrier interface {
	// Carry starts to send a snapshot, and calls j.End when the transfer is over. If Carry returns false, it has not
	// accepted the snapshot, and the caller must call j.End.
	Carry(j *snapshot.Job) bool
}

var errSendLimit = errors.New("too many snapshots are being sent")

// sendSnapshot sends a snapshot that Raft requested. Raft always learns the outcome (P-9).
func (w *worker) sendSnapshot(m *shard.Message) {
	w.startSnapshot(w.replicas[m.Shard], snapshot.Header{
		Shard: m.Shard, Generation: m.Generation,
		From: ident.PeerID(m.From), To: ident.PeerID(m.To), Message: m.Message,
	})
}

func (w *worker) startSnapshot(h *replicaHandle, header snapshot.Header) {
	if pause := h.snapshotPauses[header.To.Store()]; !pause.isOver(w.ticks) || !h.maySendSnapshot() {
		h.raft.SnapshotSent(header.To, false)
		return
	}
	j := &snapshot.Job{Header: header, View: h.view}
	sent := &snapshotSent{replica: h, job: j, space: h.view.Space(), beganTick: w.ticks}
	j.Done = func(err error) {
		sent.err = err
		w.inbox.post(sent)
	}
	if !w.store.beginSending(h, j) {
		return // A snapshot is already in transit, so send no second one. Raft will learn the outcome of the first.
	}
	h.view.Retain()
	if h.raft.Ended() {
		j.End(errEnded)
		return
	}
	if c := w.store.config.Snapshots; c == nil || !c.Carry(j) {
		j.End(errSendLimit)
	}
}

// beginSending registers an outgoing snapshot. It returns false if a snapshot for the same follower is already in
// transit.
func (s *Store) beginSending(h *replicaHandle, j *snapshot.Job) bool {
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

// snapshotSent reports the outcome of an outgoing snapshot.
type snapshotSent struct {
	replica   *replicaHandle
	job       *snapshot.Job
	space     engine.Space
	beganTick uint64
	err       error
}

func (e *snapshotSent) handle(w *worker) {
	w.store.mu.Lock()
	delete(e.replica.sending, e.job.To)
	w.store.mu.Unlock()
	w.store.metrics.snapshotSent(e.job.Sent.Load(), e.err)
	if w.replicas[e.replica.shard] == e.replica {
		e.replica.raft.SnapshotSent(e.job.To, e.err == nil)
		w.touch(e.replica)
	}
	w.store.noteDamagedSpace(e.space, e.err)
	e.backOff(w.ticks)
}

// backOff delays the next snapshot to a store after a failed transfer. There is no delay if the transfer never
// started because too many snapshots were being sent.
func (e *snapshotSent) backOff(now uint64) {
	h, to := e.replica, e.job.To.Store()
	if e.err == nil {
		delete(h.snapshotPauses, to)
	}
	if e.err == nil || errors.Is(e.err, errSendLimit) {
		return
	}
	if h.snapshotPauses == nil {
		h.snapshotPauses = map[ident.StoreID]backoff{}
	}
	pause := h.snapshotPauses[to]
	pause.extend(now, 1, max(maxSnapshotPauseTicks, int(now-e.beganTick)))
	h.snapshotPauses[to] = pause
}

// incomingSnapshot is a snapshot that is being received. The goroutine that receives the chunks owns it until Finish,
// and afterwards the worker and the applier do.
type incomingSnapshot struct {
	store   *Store
	replica *replicaHandle   // the replica that gets the snapshot; nil if that replica is sealed
	request *snapshotRequest // a sealed replica's request for this snapshot; nil if the replica is running
	header  snapshot.Header
	stage   *snapshot.Stage
	bytes   atomic.Uint64
	// beganScarce says that the store's disk was almost full when the transfer began.
	beganScarce bool
	// shortage is an estimate, made when the transfer began, of how many bytes the disk lacks for this snapshot.
	shortage shortage

	space engine.Space // holds the snapshot's data; set once all of it has arrived
	done  func(installed bool)
}

// Receive starts to receive a snapshot from another store, if a replica here needs it.
func (s *Store) Receive(h snapshot.Header) (snapshot.Reception, error) {
	if err := level.Check("store "+s.config.Store.String(), s.config.Raft.Newest, h.Level); err != nil {
		return nil, err
	}
	r := &incomingSnapshot{store: s, header: h, beganScarce: s.diskScarce.Load()}
	if err := s.beginReceiving(r); err != nil {
		return nil, err
	}
	err := r.checkShortage()
	if err == nil {
		r.stage, err = snapshot.Begin(s.config.Engine, h)
	}
	if err != nil {
		r.releaseSlot()
		return nil, err
	}
	return r, nil
}

func (s *Store) beginReceiving(r *incomingSnapshot) error {
	h := &r.header
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.lifecycleOf(h.Shard)
	running := l.running
	switch {
	case s.stopping:
		return fmt.Errorf("store %v is stopping", s.config.Store)
	case running == nil && !h.Wanted:
		return fmt.Errorf("store %v hosts no replica of shard %v", s.config.Store, h.Shard)
	case l.incoming != nil:
		return fmt.Errorf("store %v is already receiving a snapshot of shard %v", s.config.Store, h.Shard)
	case s.incomingCount >= maxIncomingSnapshots:
		return fmt.Errorf("store %v is already receiving %d snapshots", s.config.Store, maxIncomingSnapshots)
	}
	rebuilds := h.Wanted && running != nil && running.status.Load().frozen
	if h.Wanted && !rebuilds {
		var err error
		r.request, err = s.checkRequested(l, h)
		if err != nil {
			return err
		}
		l.incoming = r
		s.incomingCount++
		return nil
	}
	if suspension := running.status.Load().suspension; suspension.differs && !suspension.rebuild {
		return fmt.Errorf("the replica of shard %v on store %v differs from the others, and is replaced only by `miructl shard rebuild`", h.Shard, s.config.Store)
	}
	id := running.status.Load().Identity
	if id.Peer != h.To || id.Generation != h.Generation {
		return fmt.Errorf("the snapshot is for %v in generation %d; store %v hosts %v in generation %d of shard %v",
			h.To, h.Generation, s.config.Store, id.Peer, id.Generation, h.Shard)
	}
	if at, own := h.Message.Snapshot.Metadata.Index, running.appliedIndex.Load(); at < own || (at == own && !rebuilds) {
		// The snapshot brings nothing new, so refuse it. Still pass its message to Raft, so that the leader learns
		// how far this replica is. Skip that if this replica has requested the snapshot to rebuild its data. The
		// sender may then be a follower, which Raft would mistake for the leader.
		if !rebuilds {
			s.workerOf(h.Shard).inbox.post(snapshotObsolete{running, *h})
		}
		return fmt.Errorf("the snapshot ends at %d, and store %v has applied %d of shard %v", at, s.config.Store, own, h.Shard)
	}
	r.replica = running
	l.incoming = r
	s.incomingCount++
	return nil
}

// snapshotObsolete tells the worker that a snapshot was refused, because the replica has already applied up to the
// snapshot's index.
type snapshotObsolete struct {
	replica *replicaHandle
	header  snapshot.Header
}

func (e snapshotObsolete) handle(w *worker) {
	if w.replicas[e.replica.shard] == e.replica {
		e.replica.raft.Reached(e.header.Generation, e.header.Message)
		w.touch(e.replica)
	}
}

// releaseSlot stops counting this snapshot as incoming, so that the store can receive another.
func (r *incomingSnapshot) releaseSlot() {
	r.store.update(r.header.Shard, func(l *lifecycle) {
		if l.incoming == r {
			l.incoming = nil
			r.store.incomingCount--
			r.store.prune(l)
		}
	})
}

// Take stores one chunk of the snapshot. It implements snapshot.Reception.
func (r *incomingSnapshot) Take(c *peerpb.SnapshotChunk) error {
	err := r.stage.Take(c)
	r.bytes.Store(r.stage.Bytes())
	if err != nil {
		r.noteFailure(err)
		return err
	}
	return r.checkRoom()
}

// Finish turns the received chunks into a space, and starts to install the snapshot. The callback later receives the
// outcome. Finish implements snapshot.Reception.
func (r *incomingSnapshot) Finish(done func(installed bool)) error {
	space, err := r.stage.Finish()
	if err != nil {
		r.Abort()
		return err
	}
	r.space, r.done = space, done
	if r.request != nil {
		return r.startGeneration()
	}
	r.store.workerOf(r.header.Shard).inbox.post(snapshotStaged{r})
	return nil
}

// Abort discards a partly received snapshot. It implements snapshot.Reception.
func (r *incomingSnapshot) Abort() {
	r.stage.Abort()
	r.releaseSlot()
}

// snapshotStaged tells the worker that a snapshot is staged: fully received into a space of its own, but not yet
// installed.
type snapshotStaged struct{ *incomingSnapshot }

func (e snapshotStaged) handle(w *worker) {
	h := e.replica
	if w.replicas[h.shard] != h || !h.permitted || h.isRestarting() || !e.offer(w) {
		w.applier.jobs.post(job{task: dropSnapshot(e)})
		return
	}
	w.touch(h)
}

// offer hands the snapshot to Raft. A snapshot that the replica has requested to repair its data goes to w.repairs
// instead. The result says whether the snapshot was accepted.
func (e snapshotStaged) offer(w *worker) bool {
	if e.header.Wanted {
		return w.repairs.accept(e.replica, e.incomingSnapshot)
	}
	return e.replica.raft.Restore(&shard.Staged{Generation: e.header.Generation, Message: e.header.Message, Owner: e.incomingSnapshot})
}

// installSnapshot is the applier's task that replaces a replica's data with a received snapshot.
type installSnapshot struct {
	replica *replicaHandle
	staged  *shard.Staged
}

func (t installSnapshot) execute(a *applier) bool {
	e, err := a.switchTo(t.replica, t.staged.Owner.(*incomingSnapshot), t.staged)
	if err != nil {
		a.store.fault("install a snapshot", err)
		return false
	}
	a.worker.inbox.post(e)
	return true
}

func (a *applier) switchTo(h *replicaHandle, r *incomingSnapshot, staged *shard.Staged) (*snapshotInstalled, error) {
	e := a.store.config.Engine
	view, err := e.View(r.space)
	if err != nil {
		return nil, err
	}
	state, conf, err := fsm.Load(view)
	if err == nil {
		err = checkStaged(h, state, conf, staged)
	}
	if err == nil {
		err = a.commitSwitch(h, r)
	}
	if err != nil {
		view.Release()
		return nil, err
	}
	former := h.machine
	view.Retain() // The view has two holders: the state machine and the replica's handle.
	h.machine = fsm.NewMachine(h.shard, r.header.To, view, state, conf)
	former.Close()
	// Return the event that makes the worker switch to the snapshot's data. Reads in progress can still finish,
	// because they hold their own references to the old data.
	return &snapshotInstalled{
		replica: h, incoming: r, view: view, conf: conf, state: state, nextDue: h.machine.NextDue(), locks: h.machine.Txns(),
	}, nil
}

// checkStaged verifies that the data of a received snapshot matches the metadata that Raft has accepted for it.
func checkStaged(h *replicaHandle, state fsm.State, conf fsm.Configuration, staged *shard.Staged) error {
	own, announced := h.machine.State(), staged.Message.Snapshot.Metadata.ConfState
	switch {
	case state.Generation != own.Generation:
		return fmt.Errorf("shard %v has generation %d, the staged snapshot has generation %d", h.shard, own.Generation, state.Generation)
	case state.Applied != staged.At():
		return fmt.Errorf("shard %v: the staged snapshot is at %v, its metadata says %v", h.shard, state.Applied, staged.At())
	case state.Applied.Index <= own.Applied.Index:
		return fmt.Errorf("shard %v has applied %v, the staged snapshot is only at %v", h.shard, own.Applied, state.Applied)
	}
	if err := conf.Raft().Equivalent(announced.Raft()); err != nil {
		return fmt.Errorf("shard %v: the configuration of the staged snapshot differs from its metadata: %w", h.shard, err)
	}
	return nil
}

// commitSwitch durably records that the replica's data is now in the snapshot's space. The old space is deleted,
// unless it may hold writes that other replicas lack (R63).
func (a *applier) commitSwitch(h *replicaHandle, r *incomingSnapshot) error {
	b := a.store.config.Engine.NewBatch()
	defer b.Release()
	localspace.DropSuspension(b, h.shard)
	localspace.PutReplica(b, &localpb.Replica{
		Shard: h.row, Peer: uint64(r.header.To),
		State: localpb.ReplicaState_REPLICA_STATE_RUNNING, Space: uint32(r.space),
	})
	return a.store.Kept.release(b, h.shard, coverage.Others{Shard: h.row, Index: r.header.Message.Snapshot.Metadata.Index})
}

// dropSnapshot drops the space of an unused snapshot.
type dropSnapshot struct{ *incomingSnapshot }

func (r dropSnapshot) execute(a *applier) bool {
	if err := a.store.config.Engine.DropSpace(r.space); err != nil {
		a.store.fault("drop an unused snapshot", err)
		return false
	}
	r.releaseSlot()
	r.done(false)
	return true
}

// snapshotInstalled reports that a replica has durably switched to a snapshot.
type snapshotInstalled struct {
	replica  *replicaHandle
	incoming *incomingSnapshot
	view     engine.View
	conf     fsm.Configuration
	state    fsm.State
	nextDue  uint64
	locks    *fsm.Txns
}

func (e *snapshotInstalled) handle(w *worker) {
	h := e.replica
	if w.replicas[h.shard] != h {
		// The replica was sealed during the installation, so only clean up. Still tell the sender that the
		// installation has succeeded, because the sealed replica has the snapshot's data.
		e.view.Release()
		e.incoming.releaseSlot()
		e.incoming.done(true)
		return
	}
	w.store.mu.Lock()
	former := h.view
	h.view = e.view
	h.locks = e.locks
	w.store.mu.Unlock()
	former.Release()
	h.feed.ForgetHistory()
	// Publish the snapshot's applied index and time. Normally only the applier does that. There is no race here,
	// because the applier gets no entries of this replica until Installed is called below.
	h.publishApplied(e.state, e.nextDue)
	h.raft.NoteState(e.state)
	h.upkeep.NoteGarbage()
	h.publishEnd(e.conf.End)
	h.raft.Installed(e.conf, &w.out)
	h.publishStatus()
	w.store.log.Info("snapshot installed", "shard", h.shard, "replica", e.incoming.header.To,
		"from", e.incoming.header.From, "at", e.state.Applied.Index, "bytes", e.incoming.bytes.Load())
	w.store.metrics.snapshotReceived(e.incoming.bytes.Load())
	e.incoming.releaseSlot()
	w.txns.countParts(h)
	w.submitBacklog()
	w.touch(h)
	e.incoming.done(true)
}

func (e *snapshotInstalled) abandon() { e.view.Release() }

// discardSnapshot deletes a received snapshot that will not be installed, because Raft has rejected it or the replica
// has stopped.
func (w *worker) discardSnapshot(s *shard.Staged) {
	w.applier.jobs.post(job{task: dropSnapshot{s.Owner.(*incomingSnapshot)}})
}
