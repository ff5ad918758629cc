package store

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// After a restart, a replica with an intact log keeps its ID. A replica that lost its log must take a new ID, because
// it may have acknowledged entries that it no longer has (R30, P-1).

// resume loads the list of replicas, their applied state and their logs, as the previous boot left them. It copies
// all logs into new segments before it removes the old ones (R29a).
func (s *Store) resume() error {
	rows, err := s.config.Local.Replicas()
	if err != nil {
		return fmt.Errorf("read the catalogue: %w", err)
	}
	if err := s.rollBackStaged(rows); err != nil {
		return err
	}
	s.assignWorkers(rows)
	former, err := s.config.Local.Manifest()
	if err != nil {
		return err
	}
	recovery, err := s.config.Segments.Recover(former)
	if err != nil {
		return fmt.Errorf("read the log in %s: %w", s.config.LogDir, err)
	}
	if err := s.addTails(recovery, rows); err != nil {
		return err
	}
	if err := s.checkCopiedLogs(recovery, rows); err != nil {
		return err
	}
	kept, err := s.readRecords()
	if err != nil {
		return err
	}
	if err := s.resumeSuspensions(); err != nil {
		return fmt.Errorf("read the suspensions: %w", err)
	}
	var renamed []*localpb.Replica
	for _, row := range rows {
		changed, err := s.resumeRow(row, recovery, kept)
		if err != nil {
			return err
		}
		if changed {
			renamed = append(renamed, row)
		}
	}
	if err := s.quarantineLogs(former, recovery, renamed); err != nil {
		return err
	}
	if err := s.config.Segments.SweepAborted(former); err != nil {
		return fmt.Errorf("make room for the log in %s: %w", s.config.LogDir, err)
	}
	if err := s.recordResumed(renamed, kept); err != nil {
		return err
	}
	ofSplits, err := s.resumeSplits(rows)
	if err != nil {
		return err
	}
	if err := s.Kept.resume(); err != nil {
		return err
	}
	if err := s.Kept.dropLeftovers(rows, ofSplits); err != nil {
		return err
	}
	return s.beginSegments()
}

func inCatalogue(rows []*localpb.Replica, space engine.Space) bool {
	for _, row := range rows {
		if row.State != localpb.ReplicaState_REPLICA_STATE_RESERVED && engine.Space(row.Space) == space {
			return true
		}
	}
	return false
}

// resumeRow loads one replica at startup, given the store's record of it. It reports whether it has given the replica
// a new ID.
func (s *Store) resumeRow(row *localpb.Replica, recovery *segment.Recovery, k replicaRecords) (renamed bool, err error) {
	id := ident.ShardID(row.Shard.Id)
	switch row.State {
	case localpb.ReplicaState_REPLICA_STATE_RESERVED:
		return s.resumeUnstarted(row, phaseReserved, k), nil
	case localpb.ReplicaState_REPLICA_STATE_BUILDING:
		return s.resumeUnstarted(row, phaseBuilding, k), nil
	case localpb.ReplicaState_REPLICA_STATE_SEALED:
		return s.resumeSealed(row, k)
	case localpb.ReplicaState_REPLICA_STATE_RUNNING:
	default:
		return false, fmt.Errorf("the catalogue has shard %v in state %v, which this version does not know", id, row.State)
	}
	view, err := s.config.Engine.View(engine.Space(row.Space))
	if err != nil {
		return false, fmt.Errorf("open the space of shard %v: %w", id, err)
	}
	former := row.Peer
	h, err := s.resumeReplica(row, recovery, k, view)
	if err != nil {
		view.Release()
		return false, fmt.Errorf("resume the replica of shard %v: %w", id, err)
	}
	s.workerOf(id).addReplica(h)
	s.replicas[id] = &lifecycle{shard: id, phase: phaseRunning, reported: reported{running: h}}
	return uint64(h.raft.Identity().Peer) != former, nil
}

// resumeUnstarted loads a replica that has an ID but, according to its record, has never run. If the disk may have
// lost synced data, the replica may have run after all, so it gets a new ID (R39).
func (s *Store) resumeUnstarted(row *localpb.Replica, p phase, k replicaRecords) (renamed bool) {
	id := ident.ShardID(row.Shard.Id)
	if s.config.Suspect != nil {
		s.notePossibleLoss(k, id)
		row.Peer = uint64(s.newReplicaID())
	}
	s.replicas[id] = &lifecycle{shard: id, phase: p, reported: reported{reserved: row}}
	return s.config.Suspect != nil
}

// resumeSealed loads a sealed replica at startup. The replica normally keeps the unused ID that it got when it was
// sealed.
//
// If the disk may have lost synced data, the replica gets a new ID. It might have run under the stored ID already,
// and the disk might have lost the record of that.
func (s *Store) resumeSealed(row *localpb.Replica, k replicaRecords) (renamed bool, err error) {
	id := ident.ShardID(row.Shard.Id)
	if s.config.Suspect != nil {
		s.notePossibleLoss(k, id)
		row.Peer = uint64(s.newReplicaID())
		renamed = true
	}
	d, err := s.loadSealed(row, k.damages[id])
	if err != nil {
		return false, fmt.Errorf("load the sealed replica of shard %v: %w", id, err)
	}
	s.replicas[id] = &lifecycle{shard: id, phase: phaseSealed, reported: reported{sealed: d}}
	return renamed, nil
}

// resumeReplica restarts a replica, with a new ID if its log is lost.
func (s *Store) resumeReplica(row *localpb.Replica, recovery *segment.Recovery, k replicaRecords, view engine.View) (*replicaHandle, error) {
	resumed, err := s.workerOf(ident.ShardID(row.Shard.Id)).repairs.resumeState(row, view, k)
	if err != nil {
		return nil, err
	}
	state, conf := resumed.State, resumed.conf
	log, lost := s.restoreLog(ident.PeerID(row.Peer), recovery, state, conf)
	lost = cmp.Or(resumed.unreadable, lost)
	removed := conf.Left(ident.PeerID(row.Peer))
	switch {
	case lost != nil && removed:
		// Give a removed replica an empty log under its old ID. It can no longer vote, and only waits to be
		// discarded.
		log = raftlog.New(ident.ShardID(row.Shard.Id), state.Generation, ident.PeerID(row.Peer), state.Applied, conf.ConfState, ident.FirstTerm(state.Generation))
	case lost != nil:
		s.notePossibleLoss(k, ident.ShardID(row.Shard.Id))
		former := ident.PeerID(row.Peer)
		row.Peer = uint64(s.newReplicaID())
		log = raftlog.New(ident.ShardID(row.Shard.Id), state.Generation, ident.PeerID(row.Peer), state.Applied, conf.ConfState, ident.FirstTerm(state.Generation))
		s.log.Warn("log lost; rejoining with a new replica ID",
			"shard", row.Shard.Id, "former", former, "replica", ident.PeerID(row.Peer), "applied", state.Applied.Index, "cause", lost)
	}
	id := shard.Identity{Shard: ident.ShardID(row.Shard.Id), Generation: state.Generation, Peer: ident.PeerID(row.Peer)}
	h := &replicaHandle{shard: id.Shard, row: row.Shard, view: view, damage: k.damages[id.Shard]}
	replica, err := shard.NewReplica(id, log, state.Applied, conf, s.firstNumber(), lost == nil, s.workerOf(id.Shard).raftConfig(h))
	if err != nil {
		return nil, err
	}
	// The state counts as durable, because beginSegments syncs it before the replica runs.
	replica.Durable(state.Applied.Index)
	if lost != nil && removed {
		replica.Retire(s.noReplica(id.Shard))
	}
	view.Retain() // the state machine and the handle each hold a reference
	h.raft, h.machine = replica, fsm.NewMachine(id.Shard, id.Peer, view, state, conf)
	h.restoreVote(k, log.HardState())
	switch {
	case removed || conf.Index == 0:
		// Set no rejoinReason for a replica that was removed from its group, or has never been a member.
	case lost != nil:
		h.rejoinReason = lost.Error()
	case !slices.Contains(conf.Members(), id.Peer):
		h.rejoinReason = "it lost its log, and the store restarted before it had rejoined"
	}
	return h, nil
}

// restoreLog returns a replica's log. An error says why the log is unusable, in which case the replica's ID must not
// be used again (R30).
func (s *Store) restoreLog(peer ident.PeerID, recovery *segment.Recovery, state fsm.State, conf fsm.Configuration) (*raftlog.Log, error) {
	if s.config.Suspect != nil {
		return nil, fmt.Errorf("the state on the disk is older than what was synced: %w", s.config.Suspect)
	}
	kept, ok := recovery.Persisted[peer]
	if !ok {
		return nil, fmt.Errorf("its log in %s is gone: %w", s.config.LogDir, recovery.WhyLost(peer))
	}
	if kept.Generation != state.Generation {
		return nil, fmt.Errorf("its log is of generation %d, its state of generation %d", kept.Generation, state.Generation)
	}
	log, err := raftlog.Restore(kept, state.Applied, conf.ConfState, ident.FirstTerm(state.Generation))
	if err != nil {
		return nil, fmt.Errorf("its log does not fit its state: %w", err)
	}
	return log, nil
}

// newReplicaID returns an ID that was never used (R2).
func (s *Store) newReplicaID() ident.PeerID {
	s.lastSequence++
	return ident.NewPeerID(s.config.Store, s.config.Boot, s.lastSequence)
}

// recordResumed durably records the new replica IDs, the votes that were not yet recorded, and which replicas may
// have lost data. It runs at startup, before any message is sent.
func (s *Store) recordResumed(rows []*localpb.Replica, k replicaRecords) error {
	if len(rows)+len(k.votes)+len(k.damages) == 0 {
		return nil
	}
	b := s.config.Engine.NewBatch()
	defer b.Release()
	for _, row := range rows {
		localspace.PutReplica(b, row)
	}
	for _, id := range slices.Sorted(maps.Keys(k.votes)) {
		localspace.PutVote(b, id, k.votes[id])
	}
	for _, id := range slices.Sorted(maps.Keys(k.damages)) {
		localspace.PutDamage(b, id, k.damages[id])
	}
	if err := s.config.Engine.Commit(b, true); err != nil {
		return fmt.Errorf("record the new IDs of %d replicas: %w", len(rows), err)
	}
	return nil
}

// beginSegments writes the Raft logs into new segment files at startup. It saves the list of these files in the
// engine, and only then removes the old files. The store sends no message until beginSegments has returned.
func (s *Store) beginSegments() error {
	manifest := segment.Manifest{Boot: s.config.Boot, Sequences: make([]segment.Span, len(s.workers))}
	for i, w := range s.workers {
		writer, err := s.config.Segments.Begin(i, w.images())
		if err != nil {
			return fmt.Errorf("begin the log in %s: %w", s.config.LogDir, err)
		}
		w.logs.writer = writer
		manifest.Sequences[i] = writer.Span()
	}
	b := s.config.Engine.NewBatch()
	defer b.Release()
	localspace.PutManifest(b, manifest)
	s.config.Local.PutResumed(b, s.Durability.raftLog())
	if err := s.config.Local.DropTails(b); err != nil {
		return fmt.Errorf("delete the saved log tails: %w", err)
	}
	if err := s.config.Engine.Commit(b, true); err != nil {
		return fmt.Errorf("record the files of the log: %w", err)
	}
	for i, w := range s.workers {
		if err := w.logs.writer.ConfirmSpan(manifest.Sequences[i]); err != nil {
			return err
		}
	}
	s.recorder.manifest = manifest
	// Request a sync, in case the previous boot left applied state unsynced.
	s.syncNow.notify()
	return s.config.Segments.Sweep()
}
