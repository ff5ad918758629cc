package store

import (
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// The tail of a Raft log is its unapplied entries. A clean stop saves each tail in the database (R9). Replicas thus
// keep their logs and IDs across a planned reboot, even if the segments were only in memory. They also keep them
// across a move to another disk (R31a). The next boot prefers valid segments to the tails, because segments also hold
// older entries for followers.
//
// One synced batch writes all tails. A tail must never be used twice. So the next boot deletes the tails before it
// sends any message, in the batch that records its new segments. If that boot fails before the batch, it has
// acknowledged nothing, and the tails remain valid.

// saveTails saves the unapplied end of each replica's log in the database. It runs after the loops have ended. If it
// fails, the logs remain only in the segment files.
func (s *Store) saveTails() error {
	if s.faulted.Load() {
		return nil
	}
	s.applyRemaining()
	s.handleFinished()
	if s.faulted.Load() {
		return nil
	}
	if s.config.Segments.Disk() {
		if err := s.syncDisk(); err != nil {
			return err
		}
	}
	b := s.config.Engine.NewBatch()
	defer b.Release()
	room := maxTailsBytes
	for _, w := range s.workers {
		for _, h := range w.byShard {
			room -= s.saveTail(b, h, room)
		}
	}
	if err := s.config.Engine.Commit(b, true); err != nil {
		return fmt.Errorf("save the log tails: %w", err)
	}
	return nil
}

// applyRemaining applies the remaining committed entries at a stop. That answers their clients, and leaves fewer
// entries for saveTails to save.
func (s *Store) applyRemaining() {
	for _, w := range s.workers {
		for _, h := range w.byShard {
			w.applier.jobs.post(w.drainQueue(h)...)
		}
		w.applier.runOnce()
	}
}

// handleFinished makes the workers handle two kinds of result from their appliers, before a stopping store saves the
// unapplied log entries:
//
//   - A replica was created. It is already recorded on disk, so its log must be saved too.
//   - A snapshot was installed. The replica's log matches its state only once the worker knows that.
//
// An unfinished creation needs nothing: it is not recorded, and the placement driver repeats the instruction.
func (s *Store) handleFinished() {
	for _, w := range s.workers {
		for _, e := range w.inbox.extractFinished() {
			e.handle(w)
		}
	}
}

// saveTail adds the unapplied entries of one replica's log to b, and returns their size. It skips a replica in these
// cases:
//
//   - The replica is installing a snapshot. Its log does not match its data until the installation ends.
//   - The entries exceed maxTailBytes or "room".
//
// A replica that is still rejoining is saved like any other. Its new ID counts in quorums as soon as the leader has
// applied the change that admits it, which may be long before the replica knows (R7).
func (s *Store) saveTail(b engine.Batch, h *replicaHandle, room int) int {
	if h.raft.Switching() {
		return 0
	}
	id, state := h.raft.Identity(), h.machine.State()
	replica := h.raft
	// The repair of a suspended replica may just have replaced the data with a snapshot. The log matches the new data
	// only after the repair's last step, which restarts the Raft replica. Take that step now, before the log is
	// saved.
	if h.isRestarting() {
		var err error
		replica, err = replica.Restart(state.Applied, h.machine.Configuration())
		invariant.NoError(err, "restart a suspended replica")
	}
	hard, entries := replica.Tail(state.Applied)
	tail := &localpb.Tail{
		Peer: uint64(id.Peer), Generation: id.Generation, Boot: uint64(s.config.Boot),
		Term: hard.Term, Vote: hard.Vote, Commit: hard.Commit,
		AppliedIndex: state.Applied.Index, AppliedTerm: state.Applied.Term,
	}
	bytes := 0
	for i := range entries {
		e := entries[i]
		bytes += len(e.Data)
		tail.Entries = append(tail.Entries, &localpb.Entry{Term: e.GetTerm(), Type: uint32(e.GetType()), Data: e.Data})
	}
	if bytes > min(maxTailBytes, room) {
		s.log.Warn("log tail too large to save; after a reboot the replica rejoins with a new ID",
			"shard", id.Shard, "replica", id.Peer, "bytes", bytes)
		return 0
	}
	localspace.PutTail(b, id.Shard, tail)
	return bytes
}

// syncDisk syncs the log and the state.
func (s *Store) syncDisk() error {
	for _, w := range s.workers {
		u := w.logs.writer.PendingSync()
		if err := u.Sync(); err != nil {
			return err
		}
		w.logs.writer.MarkSynced(u)
	}
	return s.config.Engine.Sync()
}

// logFromTail rebuilds a replica's log from the unapplied entries that the last clean stop has saved.
func logFromTail(row *localpb.Replica, tail *localpb.Tail, state fsm.State) (raftlog.Persisted, error) {
	at := raftlog.Position{Index: tail.AppliedIndex, Term: tail.AppliedTerm}
	switch {
	case tail.Peer != row.Peer:
		return raftlog.Persisted{}, fmt.Errorf("the saved log tail belongs to replica %v", ident.PeerID(tail.Peer))
	case at != state.Applied:
		return raftlog.Persisted{}, fmt.Errorf("the saved log tail starts after %v, but the applied state is at %v", at, state.Applied)
	}
	return raftlog.Persisted{
		Shard: ident.ShardID(row.Shard.Id), Generation: tail.Generation, Peer: ident.PeerID(tail.Peer),
		Base: at, Entries: decodeTail(tail).entries,
		HardState: raftmsg.HardState{Term: tail.Term, Vote: tail.Vote, Commit: tail.Commit},
	}, nil
}

// addTails restores the logs of the replicas whose segments are gone, from the unapplied entries that the last clean
// stop has saved.
func (s *Store) addTails(recovery *segment.Recovery, rows []*localpb.Replica) error {
	tails, err := s.config.Local.Tails()
	if err != nil {
		return fmt.Errorf("read the saved log tails: %w", err)
	}
	for _, row := range rows {
		tail := tails[ident.ShardID(row.Shard.Id)]
		if _, kept := recovery.Persisted[ident.PeerID(row.Peer)]; kept || tail == nil || row.State != localpb.ReplicaState_REPLICA_STATE_RUNNING {
			continue
		}
		state, err := s.loadState(engine.Space(row.Space))
		if errors.Is(err, engine.ErrDamaged) {
			continue // The saved entries are of no use without a readable state. The replica will get a new ID.
		}
		if err != nil {
			return fmt.Errorf("read the state of shard %d: %w", row.Shard.Id, err)
		}
		if kept, err := logFromTail(row, tail, state); err != nil {
			recovery.Lost[ident.PeerID(row.Peer)] = err
		} else {
			recovery.Persisted[kept.Peer] = kept
		}
	}
	return nil
}

func (s *Store) loadState(space engine.Space) (fsm.State, error) {
	view, err := s.config.Engine.View(space)
	if err != nil {
		return fsm.State{}, err
	}
	defer view.Release()
	state, _, err := fsm.Load(view)
	return state, err
}
