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
)

// A follower that needs entries which are neither in memory nor spilled gets a snapshot. Raft decides
// when to send and install one; the stores transfer the data outside Raft:
//
//	leader    Ready        Outbox.Snapshots, and the log is reserved (R26)
//	          SnapshotSent tells raft how it went (P-9)
//	follower  Restore      the snapshot is fully staged, and raft may decide
//	          Ready        Outbox.Installs, and the replica pauses
//	          Installed    the snapshot is installed: the log restarts after
//	                       it, and only then does the leader get a response (R27, R29)

// Staged is a fully received snapshot that is not installed yet.
type Staged struct {
	Generation uint32
	// Message is Raft's MsgSnap. Its metadata describes the data that was really received (R25).
	Message raftpb.Message
	// Owner is caller data.
	Owner any
}

// At returns the log position of the snapshot's data.
func (s *Staged) At() raftlog.Position {
	m := &s.Message.Snapshot.Metadata
	return raftlog.Position{Index: m.Index, Term: m.Term}
}

// Install asks the store to replace a replica's state with a staged snapshot.
type Install struct {
	Replica *Replica
	Staged  *Staged
}

// outgoingSnapshots are the snapshots being sent, at most one per follower.
type outgoingSnapshots []outgoingSnapshot

type outgoingSnapshot struct {
	to    ident.PeerID
	index uint64 // the snapshot's index at the time when Raft requested it
	grace int    // the ticks for which the log stays reserved, or the constant inProgress
}

const inProgress = -1

func (t *outgoingSnapshots) begin(to ident.PeerID, index uint64) {
	for i := range *t {
		if was := &(*t)[i]; was.to == to {
			// Raft may request a snapshot that is still being sent.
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

// end releases the log entries that were reserved for a follower's snapshot. If the snapshot has arrived, the entries
// stay for a grace period. After a failure they are released at once, because the next snapshot will be taken at a
// later index.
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

// reserved is the index after which the log must not be compacted.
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

// incomingSnapshot is the snapshot that this replica is receiving.
type incomingSnapshot struct {
	staged *Staged // a received snapshot that Raft has yet to accept or ignore
	// held is the log append that Raft has issued for the accepted snapshot. The append is delayed until the snapshot
	// is installed.
	held       *raftpb.Message
	installing *Staged
}

func (c *incomingSnapshot) switching() bool { return c.held != nil }

// Offer returns the MsgSnap that initializes a replica which has not run yet. Raft is not involved. Offer also
// reserves the log entries after the snapshot, so that the new replica can catch up.
func (r *Replica) Offer(to ident.PeerID) raftpb.Message {
	r.sending.begin(to, r.applied)
	return raftpb.Message{
		Type: raftpb.MsgSnap, From: uint64(r.id), To: uint64(to), Term: r.node.BasicStatus().Term,
		Snapshot: &raftpb.Snapshot{Metadata: raftpb.SnapshotMetadata{Index: r.applied}},
	}
}

// Restore offers Raft a fully received snapshot. The next Ready returns the snapshot in Outbox.Installs or
// Outbox.Discarded.
//
// Restore reports false if the snapshot is for another replica, or is not ahead of this replica. It also reports
// false if the snapshot has a higher term than its message, which means that the sender no longer led.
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

// decide passes the staged snapshot to Raft, which accepts or ignores it. The result must be handled in the same
// Ready: once Raft has the snapshot's configuration, it must not see a change of the previous configuration.
func (r *Replica) decide() {
	if s := r.receiving.staged; s != nil {
		_ = r.node.Step(s.Message)
	}
}

// Switching reports whether a snapshot is being installed.
func (r *Replica) Switching() bool { return r.receiving.switching() }

// ReservesLog reports whether the log entries after an outgoing snapshot must stay in memory, because they cannot be
// spilled.
func (r *Replica) ReservesLog() bool { return len(r.sending) > 0 && !r.spill.accepts() }

// Reached makes Raft respond to a snapshot whose index this replica has already applied. Nothing is installed.
// Without the response, a leader that missed an earlier response would offer the snapshot forever.
func (r *Replica) Reached(generation uint32, m raftpb.Message) {
	if generation != r.generation || m.To != uint64(r.id) || m.Type != raftpb.MsgSnap || m.Snapshot == nil ||
		m.Snapshot.Metadata.Index > r.applied || r.receiving.switching() {
		return
	}
	_ = r.node.Step(m)
}

// discard moves a snapshot that Raft has ignored to out.Discarded. Raft ignores a snapshot if the snapshot is stale
// or the log has caught up.
func (r *Replica) discard(out *Outbox) {
	if s := r.receiving.staged; s != nil {
		r.receiving.staged = nil
		out.Discarded = append(out.Discarded, s)
	}
}

// install asks the store to install the received snapshot. It delays Raft's log append m until the install is done.
func (r *Replica) install(m *raftpb.Message, out *Outbox) {
	s := r.receiving.staged
	invariant.True(s != nil && s.Message.Snapshot.Metadata.Index == m.Snapshot.Metadata.Index,
		"shard %v: raft installs a snapshot that is not staged", r.shard)
	held := *m
	r.receiving = incomingSnapshot{held: &held, installing: s}
	out.Installs = append(out.Installs, Install{Replica: r, Staged: s})
}

// Installed reports that the staged snapshot, with configuration conf, is durably installed.
func (r *Replica) Installed(conf fsm.Configuration, out *Outbox) {
	m, at := r.receiving.held, r.receiving.installing.At()
	invariant.True(at.Index > r.applied, "shard %v installs %d over the applied %d", r.shard, at.Index, r.applied)
	r.spill.Clear()
	r.receiving = incomingSnapshot{}
	r.applied = at.Index
	r.durable = at.Index
	r.conf = conf
	hard := raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
	out.Frames = append(out.Frames, r.log.Install(at, conf.ConfState, hard))
	if len(m.Entries) > 0 {
		out.Frames = append(out.Frames, r.log.Append(raftpb.HardState{}, m.Entries))
	}
	r.respond(hard, m.Responses, out)
}
