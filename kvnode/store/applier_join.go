package store

import (
	"time"

	"github.com/miruvor/miruvor/internal/ident"
)

// join is an applier's state while one of its shards joins and runs a transaction in pieces, or waits to do so (X35).
//
// Such a transaction may take all the memory that checkPiece allows, and a follower cannot refuse it. So a store runs
// one at a time: that of the applier which holds Store.joinSlot. Other shards pass it as usual (see [pauses]), but
// only up to a last piece of their own. That piece would wait for the slot on top of the paused holder, forever.
type join struct {
	replica *replicaHandle // nil if there is no such transaction
	hasSlot bool
	// heldBack has the shards that have queued a last piece.
	heldBack map[ident.ShardID]bool
}

// AwaitJoin implements fsm.Pauser.
func (a *applier) AwaitJoin() error {
	if a.join.hasSlot { // an earlier entry of the same run has taken it
		return nil
	}
	a.join = join{replica: a.progress[a.pauses.depth].applying(), heldBack: map[ident.ShardID]bool{}}
	for !a.takeJoinSlot() {
		if err := a.Pause(); err != nil {
			return err
		}
	}
	a.join.hasSlot = true
	return nil
}

// takeJoinSlot uses no timer if the slot is free, as it always is in the simulator.
func (a *applier) takeJoinSlot() bool {
	select {
	case a.store.joinSlot <- struct{}{}:
		return true
	default:
	}
	select {
	case a.store.joinSlot <- struct{}{}:
		return true
	case <-time.After(joinPauseInterval):
		return false
	}
}

// endJoin follows each run. By then, FlushEarly has committed and released any large writes.
func (a *applier) endJoin(h *replicaHandle) {
	if a.join.replica != h {
		return
	}
	if a.join.hasSlot {
		<-a.store.joinSlot
	}
	a.join = join{}
}

// holdsBack reports whether a job must wait until the join has ended. Call it in the order of the queue.
func (n *join) holdsBack(j *job) bool {
	if n.replica == nil {
		return false
	}
	if id := j.replica.shard; !n.heldBack[id] && j.run.HasLastPiece() {
		n.heldBack[id] = true
	}
	return n.heldBack[j.replica.shard]
}
