package store

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// repair is the state of a suspended replica, which is rebuilt in place and without the placement driver (R46).
//
// An attempt to rebuild takes these steps, and a crash may follow any of them:
//
//  1. The replica freezes: it appends and votes, but applies nothing. Its old data thus cannot get ahead of the
//     snapshot that will replace it.
//  2. The replica asks the other members in turn for a snapshot. It stores the first snapshot in a new space.
//  3. The applier switches to the snapshot with one synced batch, and only then drops the old data.
//  4. The worker restarts the replica with the same ID and log. Raft delivers the entries after the snapshot again.
//
// If no snapshot comes, the replica restarts on its old data, and tries again after a growing pause.
//
// A frozen replica weakens its group. It syncs no new writes, and acknowledges only as many as fit into memory. So a
// replica puts off freezing while another member is catching up from the leader (R73). The exception is a replica
// that cannot apply entries anyway.
type repair struct {
	suspension
	// attempt is the rebuild in progress, or nil. The replica is frozen while this field is set.
	attempt  *rebuildAttempt
	attempts backoff
}

type rebuildAttempt struct {
	// ticks is how long this attempt has waited for a snapshot. The attempt times out at rebuildRequestTicks. The
	// count pauses while a snapshot is being received.
	ticks int
	// forced is set if corrupt data keeps the replica from applying its next entry. The replica can then make no
	// progress until it is rebuilt, so the rebuild is never postponed.
	forced bool
	// ending is set once the applier has been told to finish this attempt to rebuild the replica, with or without a
	// snapshot. The replica then accepts no further snapshot.
	ending bool
	// A rebuild ends with a copySettled event, which restarts the replica. If Raft is not ready or the log files are
	// full, the event waits in this field. The next tick posts it again.
	settled *copySettled
}

func (h *replicaHandle) isFrozen() bool { return h.suspended() && h.repair.attempt != nil }

func (h *replicaHandle) isRestarting() bool { return h.isFrozen() && h.repair.attempt.ending }

// tick advances the repair of a suspended replica. It does nothing for other replicas.
func (wr *workerRepairs) tick(h *replicaHandle) {
	if !h.suspended() {
		return
	}
	r, conf := h.repair, h.raft.Configuration()
	switch {
	case r.attempt != nil:
		wr.continueAttempt(h)
	// If the replica has a new space, a normal Raft snapshot has already replaced the untrusted data. But only a
	// restart of the replica ends its suspension. So freeze the replica: the next tick then begins that restart.
	case r.space != h.view.Space():
		wr.freeze(h)
	// Do not repair a replica that has left its group, or whose shard has split. It will be discarded.
	case conf.Left(h.raft.Identity().Peer), h.raft.Ended():
	case h.raft.Fitness().RebuildShouldWait():
	case r.rebuild && h.mayRequestCopy() && !h.raft.Leads() && r.attempts.isOver(wr.worker.ticks):
		wr.freeze(h)
	}
}

// mayRequestCopy reports whether a suspended replica may ask other members for a snapshot to replace its data. The
// replica must know its applied index, in order to reject a snapshot that is too old. If corruption has destroyed
// that index, the replica instead rejoins with a new ID, and the leader sends a snapshot.
func (h *replicaHandle) mayRequestCopy() bool {
	return h.repair.rebuild && h.appliedIndex.Load() > 0 && len(h.joinTargets()) > 0
}

// freeze stops a replica from applying entries, which begins an attempt to rebuild it. It drops the committed entries
// that are still queued for the applier, and queueJob drops later ones.
func (wr *workerRepairs) freeze(h *replicaHandle) {
	if h.isFrozen() {
		return
	}
	h.repair.attempt = &rebuildAttempt{}
	for _, j := range wr.worker.drainQueue(h) {
		wr.worker.queueJob(j)
	}
	h.publishStatus()
}

// hasRoomFor reports whether the replica has memory for the entries of an append message.
//
// Only a frozen replica has a limit here. It applies nothing, so its log cannot be compacted. Without the limit, that
// log would use up the memory of the worker's other logs. The first few entries are always accepted, because a new
// leader may need to commit them.
func (wr *workerRepairs) hasRoomFor(h *replicaHandle, m *raftmsg.Message) bool {
	if !h.isFrozen() || len(m.Entries) == 0 || m.Index < h.appliedIndex.Load()+minFrozenEntries {
		return true
	}
	return h.raft.LogBytes() < wr.worker.logBudget()/2/len(wr.byShard)
}

func (wr *workerRepairs) continueAttempt(h *replicaHandle) {
	a := h.repair.attempt
	if a.settled != nil {
		wr.worker.inbox.post(a.settled)
		a.settled = nil
	}
	if a.ending || wr.isReceiving(h) {
		return
	}
	yields := !a.forced && h.raft.Fitness().RebuildShouldWait()
	if yields || a.ticks >= rebuildRequestTicks || h.repair.space != h.view.Space() {
		wr.endAttempt(h, nil)
		return
	}
	// At intervals, ask for a snapshot to replace the frozen replica's data. A leader does not ask, because its shard
	// would be unavailable until the whole snapshot had arrived. Instead, the leader's attempt to rebuild times out,
	// which restarts the replica as a follower.
	if a.ticks%requestEveryTicks == 0 && h.mayRequestCopy() && !h.raft.Leads() {
		wr.requestCopy(h, a.ticks/requestEveryTicks)
	}
	a.ticks++
}

func (wr *workerRepairs) isReceiving(h *replicaHandle) (receiving bool) {
	wr.store.update(h.shard, func(l *lifecycle) { receiving = l.incoming != nil })
	return receiving
}

// requestCopy asks one member for a snapshot. The first request goes to the leader, which has applied most. Later
// requests go to the other members in turn.
func (wr *workerRepairs) requestCopy(h *replicaHandle, rotation int) {
	id, sources := h.raft.Identity(), h.joinTargets()
	leader := max(0, slices.Index(sources, h.status.Load().Leader.Store()))
	// Only the store in this replica ID matters. The boot and the number are placeholders.
	to := ident.NewPeerID(sources[(leader+rotation)%len(sources)], 1, 1)
	m := raftmsg.Message{From: uint64(id.Peer), To: uint64(to)}
	if !h.repair.attempt.forced {
		m.Vote = requestCanWait
	}
	o := wr.worker.outgoing(to.Store())
	o.envelopes = append(o.envelopes, transport.Envelope{
		Shard: id.Shard, Generation: id.Generation, From: id.Peer, To: to, Want: true, Message: m,
	})
}

// requestCanWait marks a request for a snapshot as not urgent. It is sent in the message's Vote field, which
// such a request does not use otherwise.
const requestCanWait = 1

// postpones reports whether this replica should ignore a request for a snapshot for now. The result is true if the
// request is not urgent, and this replica is already helping another member to catch up. For example, two replicas
// may start to rebuild their data at about the same time.
func (h *replicaHandle) postpones(request *transport.Envelope) bool {
	return request.Message.Vote == requestCanWait && h.raft.CatchUps().FeedsOtherThan(request.From)
}

// accept starts to replace a frozen replica's data with a fully received snapshot. It returns false if the replica no
// longer wants the snapshot.
func (wr *workerRepairs) accept(h *replicaHandle, incoming *incomingSnapshot) bool {
	if !h.isFrozen() || !h.mayRequestCopy() {
		return false
	}
	wr.endAttempt(h, incoming)
	return true
}

func (wr *workerRepairs) endAttempt(h *replicaHandle, incoming *incomingSnapshot) {
	h.repair.attempt.ending = true
	wr.worker.applier.jobs.post(job{task: settleCopy{h, incoming}})
}

// settleCopy is the applier's task that ends an attempt to rebuild a frozen replica. It switches the replica to a
// snapshot, if a usable snapshot has arrived, and makes the replica's state durable.
type settleCopy struct {
	replica  *replicaHandle
	incoming *incomingSnapshot // nil if no snapshot has arrived
}

func (t settleCopy) execute(a *applier) bool {
	h := t.replica
	if t.incoming != nil && !t.replace(a) {
		return false
	}
	if err := a.store.config.Engine.Sync(); err != nil {
		a.store.fault("sync the write-ahead log", err)
		return false
	}
	a.worker.inbox.post(&copySettled{replica: h, view: h.machine.View(), state: h.machine.State(), conf: h.machine.Configuration()})
	return true
}

// replace replaces a suspended replica's data with the snapshot that it has received. If the snapshot is unusable,
// replace drops it instead. The result is false after an error that stops the store.
func (t settleCopy) replace(a *applier) bool {
	h, in := t.replica, t.incoming
	machine, err := t.openSnapshot(a.store.config.Engine)
	if err != nil {
		a.store.log.Warn("a snapshot cannot replace a suspended replica's copy", "shard", h.shard, "from", in.header.From, "cause", err)
		return dropSnapshot{in}.execute(a)
	}
	h.machine.Close()
	h.machine = machine
	if err := a.commitSwitch(h, in); err != nil {
		a.store.fault("rebuild a replica", err)
		return false
	}
	a.store.metrics.snapshotReceived(in.bytes.Load())
	in.releaseSlot()
	in.done(true)
	return true
}

// openSnapshot opens a state machine on the received snapshot. It returns an error if the snapshot must not replace
// the replica's data.
func (t settleCopy) openSnapshot(e engine.Engine) (*fsm.Machine, error) {
	view, err := e.View(t.incoming.space)
	if err != nil {
		return nil, err
	}
	own, peer := t.replica.machine.State(), t.incoming.header.To
	state, conf, err := fsm.Load(view)
	switch {
	case err != nil:
	case state.Generation != own.Generation:
		err = fmt.Errorf("it is of generation %d, and the copy of generation %d", state.Generation, own.Generation)
	case state.Applied.Index < own.Applied.Index:
		err = fmt.Errorf("it ends at %d, and the copy at %d", state.Applied.Index, own.Applied.Index)
	case conf.Left(peer):
		err = fmt.Errorf("replica %v has left the group", peer)
	default:
		return fsm.NewMachine(t.replica.shard, peer, view, state, conf), nil
	}
	view.Release()
	return nil, err
}

// copySettled is the event that tells the worker to restart a frozen replica. It carries the synced state from which
// the replica restarts.
type copySettled struct {
	replica *replicaHandle
	// view reads the replica's data. It is borrowed from the state machine, so the event must not release it.
	view  engine.View
	state fsm.State
	conf  fsm.Configuration
}

// handle restarts a frozen replica, and gives it a new replicaHandle. The old replicaHandle would wait forever for
// entries to be applied, because the freeze has dropped them from the apply queue.
func (e *copySettled) handle(w *worker) {
	old := e.replica
	if w.replicas[old.shard] != old {
		return
	}
	if w.logs.stuck || !old.raft.CanRestart() {
		old.repair.attempt.settled = e
		return
	}
	h := e.successor()
	if !w.repairs.replaceRunning(h) {
		return
	}
	e.view.Retain() // a reference for the new handle
	e.view.Retain() // a reference for the new handle's state machine
	old.repair.attempts.extend(w.ticks, rebuildRequestTicks, maxRepairPauseTicks)
	w.retire(old, old.suspendedRefusal(old.repair.reason))
	w.applier.jobs.post(job{task: releaseHandle{old}})
	w.addReplica(h)
	w.out.Frames = append(w.out.Frames, h.raft.Image())
	w.touch(h)
	w.store.changed()
}

func (e *copySettled) successor() *replicaHandle {
	old := e.replica
	replica, err := old.raft.Restart(e.state.Applied, e.conf)
	invariant.NoError(err, "restart a suspended replica")
	h := &replicaHandle{
		shard: old.shard, row: old.row, view: e.view, raft: replica,
		machine:   fsm.NewMachine(old.shard, replica.Identity().Peer, e.view, e.state, e.conf),
		permitted: old.permitted, rejoinReason: old.rejoinReason, damage: old.damage, maxVote: old.maxVote,
	}
	// Fill in the new handle's state here, without waiting for worker.addReplica. A report to the placement driver
	// may read the handle before that call.
	h.locks = h.machine.Txns()
	h.publishApplied(e.state, h.machine.NextDue())
	status := *old.status.Load()
	status.Status = replica.Status()
	h.status.Store(&status)
	return h
}

// replaceRunning records the given handle as the shard's running replica. It returns false if the replica is already
// being sealed.
func (wr *workerRepairs) replaceRunning(h *replicaHandle) (replaced bool) {
	wr.store.update(h.shard, func(l *lifecycle) {
		replaced = l.phase == phaseRunning
		if replaced {
			l.running = h
		}
	})
	return replaced
}

// releaseHandle is a task that closes the engine views of a replaced replicaHandle. It runs after all other tasks of
// that handle.
type releaseHandle struct{ replica *replicaHandle }

func (t releaseHandle) execute(*applier) bool {
	t.replica.release()
	return true
}

func (t releaseHandle) abandon() { t.replica.release() }
