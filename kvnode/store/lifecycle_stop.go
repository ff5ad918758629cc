package store

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// A clean stop saves the unapplied tail of every log in the database (R9). Replica IDs thus survive a planned reboot,
// which erases segments in memory. They also survive a move to another disk (R31a). The next boot prefers valid
// segments to the saved tails, because segments also hold older entries for followers.
//
// One synced batch writes all tails. The next boot deletes them in the batch that records its own segments, before it
// sends any message, so a tail is never used twice. A start that fails before that batch has acknowledged nothing,
// and leaves the tails in place.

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

// handleFinished handles the appliers' last results before the log tails are saved. A newly created replica is
// already in the catalogue, so its tail must be saved too. After a snapshot install, the log matches the state only
// once the worker has handled the event. An unfinished creation needs nothing: it is not in the catalogue, and the
// placement driver repeats the instruction.
func (s *Store) handleFinished() {
	for _, w := range s.workers {
		for _, e := range w.inbox.extractFinished() {
			e.handle(w)
		}
	}
}

// saveTail writes the unapplied end of one replica's log, and returns the size written. It skips a rejoining replica,
// because no quorum depends on the new ID yet. It also skips a replica that is installing a snapshot, because the log
// does not match the state until the install ends.
func (s *Store) saveTail(b engine.Batch, h *replicaHandle, room int) int {
	if h.rejoinReason != "" || h.raft.Switching() {
		return 0
	}
	id, state := h.raft.Identity(), h.machine.State()
	replica := h.raft
	if h.isRestarting() { // the state may come from a snapshot, which this handle's log does not match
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
		e := &entries[i]
		bytes += len(e.Data)
		tail.Entries = append(tail.Entries, &localpb.Entry{Term: e.Term, Type: uint32(e.Type), Data: e.Data})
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
	kept := raftlog.Persisted{
		Shard: ident.ShardID(row.Shard.Id), Generation: tail.Generation, Peer: ident.PeerID(tail.Peer),
		Base:      at,
		HardState: raftpb.HardState{Term: tail.Term, Vote: tail.Vote, Commit: tail.Commit},
	}
	for i, e := range tail.Entries {
		kept.Entries = append(kept.Entries, raftpb.Entry{
			Index: at.Index + 1 + uint64(i), Term: e.Term, Type: raftpb.EntryType(e.Type), Data: e.Data,
		})
	}
	return kept, nil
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
			continue // the replica gets a new ID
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
