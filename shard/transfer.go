package shard

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
)

// departure is the state of a leadership transfer. A transfer has one of two causes:
//   - The store is stopping. Without a transfer, the group would have to wait for an election timeout.
//   - The transfer was requested, for example by the placement driver. It then has a target and a time limit.
//
// During a transfer, the leader refuses new writes. It lets pending writes finish before it steps down, because their
// outcome would otherwise be unknown.
//
// The placement driver repeats its request, which could block writes forever. So a repeated request does not extend
// the time limit. And after a failed transfer, the leader refuses further transfers for a while.
type departure struct {
	begun      bool
	target     ident.PeerID // the requested next leader; 0 for any voter
	ticks      int          // ticks until the requested transfer is given up
	pauseTicks int          // ticks until the next transfer may be requested
	transferee ident.PeerID // the voter last asked to lead
}

// transferring reports whether a leadership transfer is wanted now, either because the store is stopping or because
// one was requested.
func (d *departure) transferring() bool { return d.begun || d.ticks > 0 }

func (d *departure) tick(electionTicks int) {
	d.pauseTicks = max(d.pauseTicks-1, 0)
	if d.ticks == 0 {
		return
	}
	d.ticks--
	if d.ticks == 0 {
		d.target = 0
		d.pauseTicks = transferPauseTimeouts * electionTicks
	}
}

// Transfer starts to hand the leadership to the given voter, and gives up after one election timeout. confIndex
// identifies the Raft configuration for which the transfer was planned. Transfer refuses if the configuration has
// changed since, or is joint (P-8). A nil error does not mean that the transfer will succeed.
func (r *Replica) Transfer(to ident.PeerID, confIndex uint64) error {
	switch {
	case r.departure.ticks > 0:
		return fmt.Errorf("a transfer to replica %v is in progress", r.departure.target)
	case r.departure.pauseTicks > 0:
		return errors.New("the last transfer has just failed")
	case r.leaderTerm == 0 || to == r.id:
		return nil
	case r.conf.Joint() || r.changing():
		return errors.New("a membership change is in progress")
	case r.conf.Index != confIndex || !r.conf.Votes(to):
		return fmt.Errorf("it was planned on configuration %d, and %d is applied", confIndex, r.conf.Index)
	// Refuse a target whose store is too unhealthy to lead. The transfer could not finish, and would only hold up
	// writes.
	case r.fitness.of(to).Blocks(fitness.LeadUrgently):
		return fmt.Errorf("store %v %v", to.Store(), r.fitness.of(to).Obstacle(fitness.LeadUrgently))
	case !r.caughtUp(to):
		r.Wake() // An idle leader would quiesce again before a heartbeat has shown that the target responds.
		return fmt.Errorf("replica %v is unresponsive or lags too far behind", to)
	}
	r.departure.target, r.departure.ticks = to, r.changeHoldTicks
	r.maybeTransfer()
	return nil
}

// caughtUp reports whether a follower has recently responded to this leader, and lacks at most maxLag entries. It is
// not enough to know that the follower's store is alive. Only a Raft response proves that the leader's messages reach
// the follower.
func (r *Replica) caughtUp(follower ident.PeerID) bool {
	last, err := r.log.LastIndex()
	near := false
	r.node.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		near = near || (id == uint64(follower) && p.RecentActive && p.Match+maxLag >= last)
	})
	return err == nil && near
}

// Departing reports whether the replica has yet to hand over its leadership before its store stops. It is false if no
// other voter can take over.
func (r *Replica) Departing() bool {
	return r.departure.begun && r.leaderTerm != 0 && r.chooseTransferee() != 0
}

// maybeTransfer asks a voter to take over the leadership, if a transfer is wanted and no writes are pending. If Raft
// gives up on that voter, a later call chooses a voter again.
//
// maybeTransfer does nothing during a joint configuration. The transfer would block the proposal that completes the
// membership change (P-8).
func (r *Replica) maybeTransfer() {
	if !r.departure.transferring() || r.leaderTerm == 0 || r.conf.Joint() || r.writes.open() || r.syncLag.delaysTransfer() {
		return
	}
	if now := r.node.BasicStatus(); now.RaftState != raft.StateLeader || now.LeadTransferee != raft.None {
		return
	}
	r.departure.transferee = r.chooseTransferee()
	if r.departure.transferee != 0 {
		r.node.TransferLeader(uint64(r.departure.transferee))
	}
}

// transferee returns the voter that was asked to lead, or that will be asked once the pending writes finish. It
// returns 0 if there is no transfer.
func (r *Replica) transferee() ident.PeerID {
	if r.departure.transferee == 0 && r.leaderTerm != 0 && r.departure.transferring() {
		return r.chooseTransferee()
	}
	return r.departure.transferee
}

// chooseTransferee returns the voter that should lead next, or zero. It prefers a voter on a healthy store. If there
// is none, it accepts a store that has problems but can still lead.
//
// There is no such fallback if the reason for the transfer is this store's slow or hung disk. The leadership could
// otherwise move back and forth between slow disks (R50).
func (r *Replica) chooseTransferee() ident.PeerID {
	best := r.bestVoterTo(fitness.Lead)
	if best != 0 || (r.fitness.own.Has(fitness.DiskSlow|fitness.DiskHung) && !r.departure.begun) {
		return best
	}
	return r.bestVoterTo(fitness.LeadUrgently)
}

// bestVoterTo picks the voter that should lead next, or returns zero. The argument says how healthy that voter's
// store must be: fitness.LeadUrgently tolerates more problems than fitness.Lead.
//
// If the transfer has a requested target, no other voter is considered. Otherwise the voter with the longest log
// wins. The voter that was tried last is picked again only as a last resort.
func (r *Replica) bestVoterTo(purpose fitness.Purpose) ident.PeerID {
	best, most := ident.PeerID(0), uint64(0)
	r.node.WithProgress(func(id uint64, kind raft.ProgressType, p tracker.Progress) {
		peer := ident.PeerID(id)
		if peer == r.id || kind != raft.ProgressTypePeer || !p.RecentActive || !r.conf.Votes(peer) || r.fitness.of(peer).Blocks(purpose) ||
			(r.departure.target != 0 && peer != r.departure.target) {
			return
		}
		match := p.Match + 1
		if peer == r.departure.transferee {
			match = 1
		}
		if match > most {
			best, most = peer, match
		}
	})
	return best
}

// open reports whether any write is queued or uncommitted.
func (w *writes) open() bool { return len(w.queued) > 0 || len(w.pending) > 0 }
