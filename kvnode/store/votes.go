package store

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// replicaRecords holds two stored facts about each replica of this store. "votes" has the replica's last Raft vote.
// "damages" has an entry if the replica may have lost data. A recovery needs both facts to decide whether it can go
// on without a missing store (R22).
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

// notePossibleLoss runs at startup. It adds an entry to k.damages if the replica may have lost data. There are two
// such cases:
//   - The disk is suspected of having lost synced writes.
//   - The machine has rebooted, the replica's log is lost, and the store was not using SyncAlways before the reboot.
//     A later change of the cluster's sync policy makes no difference (R53).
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

// restoreVote loads the replica's Raft vote at startup.
//
// A vote must be saved in both the Raft log and the engine before it is sent (R4). A crash can leave a vote in the
// log but not in the engine. restoreVote puts such a vote into k.votes, which the store writes to the engine before
// sending any message.
func (h *replicaHandle) restoreVote(k replicaRecords, hard raftmsg.HardState) {
	was := k.votes[h.shard]
	h.maxVote = max(was.GetMaxTerm(), was.GetTerm())
	peer := uint64(h.raft.Identity().Peer)
	if hard.Vote == 0 || (was.GetPeer() == peer && was.GetTerm() == hard.Term && was.GetVote() == hard.Vote) {
		// There is no vote, or the engine has it already. Remove the shard from the votes to be written.
		delete(k.votes, h.shard)
		return
	}
	h.maxVote = max(h.maxVote, hard.Term)
	k.votes[h.shard] = h.vote(hard)
}
