package shard

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
)

// departure is the state of a leadership transfer. A replica whose store is stopping transfers its leadership, so
// that the group need not wait for an election timeout. The replica first lets pending writes finish, because
// stepping down would make their outcome unknown. A requested transfer works the same way, with a target and a time
// limit.
//
// Writes are refused during an attempt, and the placement driver repeats its instruction with each report. To keep
// writes from being refused forever, a repeated instruction does not extend an attempt, and a failed attempt is
// followed by a pause.
type departure struct {
	begun      bool
	target     ident.PeerID // the requested next leader; 0 for any voter
	ticks      int          // ticks until the requested transfer is given up
	pauseTicks int          // ticks until the next transfer may be requested
	transferee ident.PeerID // the voter last asked to lead
}

// transferring reports whether the replica should transfer its leadership.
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

// Transfer tries for one election timeout to make a voter the leader. It does nothing if the configuration is joint
// (P-8), or if the configuration's index differs from the argument confIndex. The error is for diagnosis only.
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
	case r.fitness.of(to).Blocks(fitness.LeadUrgently): // writes would wait for a transfer that cannot finish
		return fmt.Errorf("store %v %v", to.Store(), r.fitness.of(to).Obstacle(fitness.LeadUrgently))
	case !r.caughtUp(to):
		return fmt.Errorf("replica %v is unresponsive or lags too far behind", to)
	}
	r.departure.target, r.departure.ticks = to, r.changeHoldTicks
	r.maybeTransfer()
	return nil
}

// caughtUp reports whether a follower has responded lately and lacks at most maxLag entries. A heartbeat from the
// follower's store is not enough, because messages to the follower may still be lost.
func (r *Replica) caughtUp(follower ident.PeerID) bool {
	last, err := r.log.LastIndex()
	near := false
	r.node.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		near = near || id == uint64(follower) && p.RecentActive && p.Match+maxLag >= last
	})
	return err == nil && near
}

// Departing reports whether the replica's store is stopping, while the replica still leads and has a voter to which
// it can transfer the leadership.
func (r *Replica) Departing() bool {
	return r.departure.begun && r.leaderTerm != 0 && r.chooseTransferee() != 0
}

// maybeTransfer asks a voter to take over the leadership. If Raft aborts that transfer after an election timeout, the
// next call asks another voter. maybeTransfer does nothing while the configuration is joint, because Raft would not
// leave a joint configuration during a transfer (P-8).
func (r *Replica) maybeTransfer() {
	if !r.departure.transferring() || r.leaderTerm == 0 || r.conf.Joint() || r.writes.open() {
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

// chooseTransferee returns the voter that should lead next, or zero. It prefers a voter that is fully fit to
// lead. A replica that gives up the leadership because its disk is slow or hung accepts only such a voter, so
// that leaders do not move between equally slow disks (R50).
func (r *Replica) chooseTransferee() ident.PeerID {
	best := r.bestVoterTo(fitness.Lead)
	if best != 0 || r.fitness.own.Has(fitness.DiskSlow|fitness.DiskHung) && !r.departure.begun {
		return best
	}
	return r.bestVoterTo(fitness.LeadUrgently)
}

// bestVoterTo picks a voter that is fit for the purpose: the requested target of the transfer, or else the voter with
// the longest log. It avoids the previous transferee if it can.
func (r *Replica) bestVoterTo(purpose fitness.Purpose) ident.PeerID {
	best, most := ident.PeerID(0), uint64(0)
	r.node.WithProgress(func(id uint64, kind raft.ProgressType, p tracker.Progress) {
		peer := ident.PeerID(id)
		if peer == r.id || kind != raft.ProgressTypePeer || !p.RecentActive || !r.conf.Votes(peer) || r.fitness.of(peer).Blocks(purpose) ||
			r.departure.target != 0 && peer != r.departure.target {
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
