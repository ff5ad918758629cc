package store

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// minRefreshedAgeMs is the least maximum age of a stale read for which a leader refreshes its followers. They apply an
// entry up to 100 ms late (R42), so with a much lower limit they would hardly serve before the next one is due.
const minRefreshedAgeMs = 500

// staleRefresh lets the followers of a shard without writes serve stale reads.
//
// A replica knows the age of its state only from the time of its last entry. Without writes, all followers soon refuse,
// and every stale read ends at the leader. So the leader proposes an empty entry when such reads recur, once its state
// is half as old as they allow. A single read causes no entry, and the entries end with the reads.
type staleRefresh struct {
	// These are agreed times: of the last read that found the state that old, and of the last proposal.
	wantedMs, proposedMs uint64
}

// refreshFollowers is called for each read that may be stale. It does nothing on a follower.
func (w *worker) refreshFollowers(h *replicaHandle, stale *kvpb.Stale) {
	maxAge := uint64(stale.GetMaxAgeMs())
	if maxAge < minRefreshedAgeMs || !h.raft.Leads() || h.raft.IsSoleVoter() || w.age(h.time.Load()) <= maxAge/2 {
		return
	}
	now, s := w.store.agreedTime(true), &h.staleRefresh
	recurs := now-s.wantedMs <= 2*maxAge
	s.wantedMs = now
	if !recurs || now-s.proposedMs < maxAge/2 {
		return
	}
	s.proposedMs = now
	h.propose(&fsm.Proposal{Command: command.Command{Kind: command.Tick}, Done: func(*fsm.Proposal) {}})
	w.touch(h)
}
