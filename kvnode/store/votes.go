package store

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/localpb"
)

// replicaRecords holds two kinds of records by shard: the store's Raft votes, and notes that it may have lost data.
// Recovering a shard without one of its stores depends on both (R22).
type replicaRecords struct {
	votes   map[ident.ShardID]*localpb.Vote
	damages map[ident.ShardID]*localpb.Damage
}

func (s *Store) readRecords() (k replicaRecords, err error) {
	k.votes, err = s.config.Local.Votes()
	if err != nil {
		return k, fmt.Errorf("read the votes: %w", err)
	}
	k.damages, err = s.config.Local.Damages()
	if err != nil {
		return k, fmt.Errorf("read the damage records: %w", err)
	}
	return k, nil
}

// notePossibleLoss records that a replica may have lost data, after its log was lost or the disk has lost synced
// writes. It judges by the sync policy with which the previous boot ended, even if the cluster has changed that
// policy since (R53).
func (s *Store) notePossibleLoss(k replicaRecords, id ident.ShardID) {
	l, was := s.config.Local, k.damages[id]
	powerLost := s.config.Sync != SyncAlways && l.Former.GetOsBootId() != l.Boot.OsBootId
	if s.config.Suspect == nil && !powerLost {
		return
	}
	d := &localpb.Damage{PowerLost: was.GetPowerLost() || powerLost, Suspect: was.GetSuspect()}
	if s.config.Suspect != nil {
		d.Suspect = s.config.Suspect.Error()
	}
	k.damages[id] = d
}

// restoreVote loads the votes of earlier boots. A vote may be in the Raft log but missing from the store's vote
// records. Raft may resend such a vote, so it is recorded before any message is sent (R4).
func (h *replicaHandle) restoreVote(k replicaRecords, hard raftpb.HardState) {
	was := k.votes[h.shard]
	h.maxVote = max(was.GetMaxTerm(), was.GetTerm())
	peer := uint64(h.raft.Identity().Peer)
	if hard.Vote == 0 || was.GetPeer() == peer && was.GetTerm() == hard.Term && was.GetVote() == hard.Vote {
		delete(k.votes, h.shard) // nothing to write
		return
	}
	h.maxVote = max(h.maxVote, hard.Term)
	k.votes[h.shard] = h.vote(hard)
}
