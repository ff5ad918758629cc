package shard

import "sync/atomic"

// leaderClock holds what a leader's time depends on besides Config.AgreedTime (R34).
type leaderClock struct {
	shardMs   atomic.Uint64 // the shard's time, as far as the replica has applied it
	lastMs    atomic.Uint64 // the last result of AgreedTime
	soleVoter atomic.Bool
}

// maxHiddenStepMs is the largest step back of the agreed time that a leader waits out, so that TTLs do not seem to rise.
const maxHiddenStepMs = 1000

// AgreedTime returns the time that a leader stamps on its entries, or zero while it is unknown. It does not depend on the
// shard's time, so an entry that is proposed during a reset cannot undo it (R86). Any goroutine may call it.
func (r *Replica) AgreedTime() uint64 {
	for {
		last := r.clock.lastMs.Load()
		ms := r.config.AgreedTime(r.IsSoleVoter())
		if ms == 0 && last != 0 { // It was the sole voter, and has not heard the new voter's clock yet.
			ms = r.config.AgreedTime(true)
		}
		if ms <= last && last-ms <= maxHiddenStepMs {
			return last
		}
		if r.clock.lastMs.CompareAndSwap(last, ms) {
			return ms
		}
	}
}

// Now returns the time that the shard would have after a new entry, which determines whether keys have expired. It is
// valid only on the leader. Any goroutine may call it.
func (r *Replica) Now() uint64 { return max(r.AgreedTime(), r.clock.shardMs.Load()) }

// IsSoleVoter reports whether a leader needs no other replica to commit. Any goroutine may call it.
func (r *Replica) IsSoleVoter() bool { return r.clock.soleVoter.Load() }

// noteVoters must follow each change of r.conf.
func (r *Replica) noteVoters() {
	r.clock.soleVoter.Store(len(r.conf.Voters) == 1 && !r.conf.Joint())
}
