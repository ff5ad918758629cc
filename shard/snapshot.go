package shard

import (
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// A follower gets a snapshot if it needs entries that are neither in memory nor spilled. Raft decides when to send
// and install a snapshot, but the stores transfer the data outside Raft.
//
// On the leader:
//
//   - Ready requests the snapshot in Outbox.Snapshots. The log entries after the snapshot are kept (R26).
//   - The store calls SnapshotSent to tell Raft whether the snapshot has arrived (P-9).
//
// On the follower:
//
//   - The store calls Restore once it has received all the data.
//   - If Raft accepts the snapshot, Ready returns it in Outbox.Installs, and the replica pauses.
//   - The store installs the snapshot, and calls Installed. The log restarts after the snapshot, and only then does
//     the leader get a response (R27, R29).

// Staged is a fully received snapshot that is not installed yet.
type Staged struct {
	Generation uint32
	// Message is Raft's MsgSnap. Its metadata describes the received data, which may be newer than the snapshot that
	// Raft first requested (R25).
	Message raftmsg.Message
	// Owner lets the caller attach its own data to the snapshot.
	Owner any
}

// At returns the log position of the snapshot's data.
func (s *Staged) At() raftlog.Position {
	m := &s.Message.Snapshot.Metadata
	return raftlog.Position{Index: m.Index, Term: m.Term}
}

// Install asks the store to replace a replica's data with a snapshot that it has fully received.
type Install struct {
	Replica *Replica
	Staged  *Staged
}

// outgoingSnapshots are the snapshots being sent, at most one per follower.
type outgoingSnapshots []outgoingSnapshot

type outgoingSnapshot struct {
	to    ident.PeerID
	index uint64 // index is the log index in Raft's request for the snapshot. The data that is actually sent may be newer.
	// "grace" is how many more ticks the leader keeps the log entries that the follower needs after this snapshot.
	// The countdown starts when the snapshot has been sent. Before that, "grace" equals inProgress.
	grace int
}

const inProgress = -1

func (t *outgoingSnapshots) begin(to ident.PeerID, index uint64) {
	for i := range *t {
		if was := &(*t)[i]; was.to == to {
			// Raft may request a snapshot while one is still being sent to this follower. Keep the earlier index in
			// that case, because the follower will need the log entries after the snapshot that is already on its
			// way.
			if was.grace != inProgress {
				was.index = index
			}
			was.grace = inProgress
			return
		}
	}
	*t = append(*t, outgoingSnapshot{to, index, inProgress})
}

func (t *outgoingSnapshots) inProgressTo(to ident.PeerID) bool {
	return slices.ContainsFunc(*t, func(s outgoingSnapshot) bool { return s.to == to && s.grace == inProgress })
}

// The method "end" records whether a snapshot has reached a follower. If it has, the log entries after the snapshot
// are kept for a grace period, so that the follower can catch up. If it has not, those entries need not be kept,
// because the follower will get a newer snapshot.
func (t *outgoingSnapshots) end(to ident.PeerID, arrived bool) {
	for i := range *t {
		if (*t)[i].to == to {
			(*t)[i].grace = 0
			if arrived {
				(*t)[i].grace = reserveGraceTicks
			}
		}
	}
	t.sweep()
}

func (t *outgoingSnapshots) tick() {
	if len(*t) == 0 {
		return
	}
	for i := range *t {
		if (*t)[i].grace > 0 {
			(*t)[i].grace--
		}
	}
	t.sweep()
}

func (t *outgoingSnapshots) sweep() {
	kept := (*t)[:0]
	for _, each := range *t {
		if each.grace != 0 {
			kept = append(kept, each)
		}
	}
	*t = kept
}

// The method "reserved" returns the log index of the oldest snapshot that is being sent, or was just sent. Its
// receiver needs all later entries to catch up. Without such a snapshot, the result is math.MaxUint64.
func (t *outgoingSnapshots) reserved() uint64 {
	least := uint64(math.MaxUint64)
	for _, each := range *t {
		least = min(least, each.index)
	}
	return least
}

// SnapshotSent reports the result of sending a snapshot. Always call it: raft sends nothing to
// the follower until then (P-9).
func (r *Replica) SnapshotSent(to ident.PeerID, arrived bool) {
	r.sending.end(to, arrived)
	status := raft.SnapshotFailure
	if arrived {
		status = raft.SnapshotFinish
	}
	r.node.ReportSnapshot(uint64(to), status)
}

type incomingSnapshot struct {
	staged *Staged // a received snapshot that Raft has yet to accept or ignore
	// held is the message in which Raft asks to persist the snapshot that it has accepted. The replica handles this
	// message only after the store has installed the snapshot.
	held       *raftpb.Message
	installing *Staged
}

func (c *incomingSnapshot) switching() bool { return c.held != nil }

// Offer returns a MsgSnap with which to initialize a new replica, without waiting for Raft to request a snapshot. It
// also keeps the log entries after the snapshot from being dropped, so that the new replica can catch up.
func (r *Replica) Offer(to ident.PeerID) raftmsg.Message {
	r.sending.begin(to, r.applied)
	return raftmsg.Message{
		Type: raftpb.MsgSnap, From: uint64(r.id), To: uint64(to), Term: r.node.BasicStatus().Term,
		Snapshot: &raftmsg.Snapshot{Metadata: raftmsg.SnapshotMetadata{Index: r.applied}},
	}
}

// Restore offers Raft a fully received snapshot. The next call of Ready returns the snapshot in Outbox.Installs if
// Raft accepts it, and otherwise in Outbox.Discarded.
//
// Restore returns false in these cases:
//   - The snapshot is for another replica, or is not ahead of this replica.
//   - Another snapshot is already waiting or being installed.
//   - The sender had lost its leadership by the time it read the data. The last entry in the snapshot then has a
//     higher term than the MsgSnap.
func (r *Replica) Restore(s *Staged) bool {
	m := &s.Message
	switch {
	case s.Generation != r.generation, m.To != uint64(r.id), m.Type != raftpb.MsgSnap, m.Snapshot == nil:
		return false
	case s.At().Index <= r.applied, s.At().Term > m.Term, r.receiving.staged != nil, r.receiving.switching():
		return false
	}
	r.receiving.staged = s
	return true
}

// decide passes a fully received snapshot to Raft, which accepts or ignores it.
//
// The caller must handle Raft's answer before Replica.Applied can run again. On accepting a snapshot, Raft switches
// to the snapshot's membership at once. Replica.Applied has to know this, or it could pass Raft an older membership
// change.
func (r *Replica) decide() {
	if s := r.receiving.staged; s != nil {
		r.node.stepPeer(&s.Message)
	}
}

// Switching reports whether a snapshot is being installed.
func (r *Replica) Switching() bool { return r.receiving.switching() }

// ReservesLog reports whether log entries must stay in memory, so that a follower can catch up after a snapshot. This
// applies while the snapshot is being sent, and shortly afterwards. The result is false if the entries can be spilled
// instead.
func (r *Replica) ReservesLog() bool { return len(r.sending) > 0 && !r.spill.accepts() }

// Reached handles the offer of a snapshot whose index this replica has already applied. It installs nothing, but
// makes Raft tell the leader how far the replica has got. Without that response, a leader with an outdated view of
// this replica would offer the snapshot forever.
func (r *Replica) Reached(generation uint32, m raftmsg.Message) {
	if generation != r.generation || m.To != uint64(r.id) || m.Type != raftpb.MsgSnap || m.Snapshot == nil ||
		m.Snapshot.Metadata.Index > r.applied || r.receiving.switching() {
		return
	}
	r.node.stepPeer(&m)
}

// discard moves a snapshot that Raft has ignored to out.Discarded. Raft ignores a snapshot if the snapshot is stale
// or the log has caught up.
func (r *Replica) discard(out *Outbox) {
	if s := r.receiving.staged; s != nil {
		r.receiving.staged = nil
		out.Discarded = append(out.Discarded, s)
	}
}

// install asks the store to install the received snapshot. The message m is Raft's request to persist that snapshot.
// It is set aside until the install is done.
func (r *Replica) install(m *raftpb.Message, out *Outbox) {
	s := r.receiving.staged
	invariant.True(s != nil && s.Message.Snapshot.Metadata.Index == m.Snapshot.GetMetadata().GetIndex(),
		"shard %v: raft installs a snapshot that is not staged", r.shard)
	r.receiving = incomingSnapshot{held: m, installing: s}
	out.Installs = append(out.Installs, Install{Replica: r, Staged: s})
}

// Installed tells the replica that the store has durably installed the received snapshot. The argument conf is the
// snapshot's Raft configuration.
func (r *Replica) Installed(conf fsm.Configuration, out *Outbox) {
	m, at := r.receiving.held, r.receiving.installing.At()
	invariant.True(at.Index > r.applied, "shard %v installs %d over the applied %d", r.shard, at.Index, r.applied)
	r.spill.Clear()
	r.receiving = incomingSnapshot{}
	r.applied = at.Index
	r.durable = at.Index
	r.conf = conf
	r.noteVoters()
	hard := raftmsg.HardStateOf(m)
	out.Frames = append(out.Frames, r.log.Install(at, conf.ConfState, hard))
	if len(m.Entries) > 0 {
		out.Frames = append(out.Frames, r.log.Append(raftmsg.HardState{}, m.Entries))
	}
	r.respond(hard, m.Responses, out)
}
