package shard

import "github.com/miruvor/miruvor/internal/ident"

// ineligibility keeps a replica from leading while its store's clock is skewed (R34a) or its disk is
// slow (R50): it neither campaigns nor accepts a transfer. If the group stays leaderless it campaigns
// anyway. A poor leader is better than none, and the clocks of other stores bound the time that it sets.
type ineligibility struct {
	on         bool
	leaderless int // ticks
}

func (s *ineligibility) tick(led bool) {
	s.leaderless++
	if led || !s.on {
		s.leaderless = 0
	}
}

// SetIneligible sets whether the replica should avoid leading.
func (r *Replica) SetIneligible(on bool) { r.ineligible.on = on }

// mustNotCampaign reports whether the replica's pre-votes are suppressed.
func (r *Replica) mustNotCampaign() bool {
	return r.ineligible.on && r.ineligible.leaderless < leaderlessTimeouts*r.config.ElectionTicks
}

// Yield transfers leadership to an active voter on a store that may lead, if there is one.
// Like Transfer it tries for one election timeout, but the caller spaces the attempts. It reports whether it has begun.
func (r *Replica) Yield(mayLead func(ident.StoreID) bool) bool {
	if r.leaderTerm == 0 || r.departure.transferring() {
		return false
	}
	transferee := r.chooseTransferee(func(p ident.PeerID) bool { return mayLead(p.Store()) })
	return transferee != 0 && r.beginTransfer(transferee, r.conf.Index) == nil
}
