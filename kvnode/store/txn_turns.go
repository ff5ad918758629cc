package store

import (
	"cmp"
	"slices"

	"github.com/miruvor/miruvor/shard/command"
)

// maxTurns bounds the turns of a replica. The oldest transactions keep theirs.
const maxTurns = 256

// turn reserves a key for a transaction over shards that the holder of a range has aborted (X40).
//
// Such a transaction cannot wait at the lock, and the shared locks of steady readers overlap, so it would never get the
// key. Until it is decided, or has not come back for LockWait, no younger transaction may lock a range with that key.
// Rivals for one range each have a turn that stands in the other's way, and their ages decide.
//
// Turns affect only progress, so a new leader does without them.
type turn struct {
	beganUs uint64 // identifies the transaction in all its attempts
	key     string
	attempt command.TxnID // the latest one that this shard has admitted
	untilMs uint64        // on the store's monotonic clock
}

// turns is sorted by age, and belongs to the worker.
type turns []turn

// precede reports whether an older transaction has a turn in a range of the TxnPrepare.
func (t *turns) precede(c *command.Command, beganUs, nowMs uint64) bool {
	t.drop(func(u turn) bool { return u.untilMs <= nowMs })
	if len(*t) == 0 {
		return false
	}
	spans := c.Spans()
	return slices.ContainsFunc(*t, func(u turn) bool { return u.beganUs < beganUs && spans.Contains(u.key) })
}

// noteStep follows a transaction through its admitted steps, and ends its turns when its part commits.
func (t *turns) noteStep(c *command.Command, beganUs uint64) {
	if c.Kind == command.TxnFinish && c.Step.Commit {
		t.drop(func(u turn) bool { return u.attempt == c.Step.ID })
	}
	for i := range *t {
		if u := &(*t)[i]; u.beganUs == beganUs {
			u.attempt = c.Step.ID
		}
	}
}

func (t *turns) add(next turn, nowMs uint64) {
	t.drop(func(u turn) bool { return u.untilMs <= nowMs || (u.beganUs == next.beganUs && u.key == next.key) })
	for i := range *t {
		if u := &(*t)[i]; u.beganUs == next.beganUs {
			u.untilMs = next.untilMs
		}
	}
	at, _ := slices.BinarySearchFunc(*t, next.beganUs, func(u turn, us uint64) int { return cmp.Compare(u.beganUs, us) })
	*t = slices.Insert(*t, at, next)
	*t = (*t)[:min(len(*t), maxTurns)]
}

func (t *turns) drop(over func(turn) bool) { *t = slices.DeleteFunc(*t, over) }

// beganUs returns when the transaction of a TxnPrepare or TxnDecide began, or zero.
func (r *Request) beganUs() uint64 {
	return cmp.Or(r.Call.GetTxnPrepare().GetPart(), r.Call.GetTxnDecide().GetPart()).GetBeganUs()
}

// reportTurn tells the worker that an applied step begins or ends a turn. It does so before the router can send the
// next step.
func (r *Request) reportTurn() {
	beganUs, out := r.beganUs(), &r.proposal.Outcome
	if beganUs == 0 || out.Step == nil {
		return
	}
	switch w, lock := r.store.workerOf(r.shard()), out.Step.Lock; {
	case lock != nil && lock.HasRanges:
		w.inbox.post(turnBegan{r.replica, turn{beganUs: beganUs, key: string(lock.Key)}})
	case out.Step.Result != nil:
		w.inbox.post(turnEnded{r.replica, beganUs})
	}
}

type turnBegan struct {
	replica *replicaHandle
	turn    turn
}

func (e turnBegan) handle(w *worker) {
	now := w.store.config.Raft.Elapsed()
	e.turn.untilMs = now + uint64(w.store.config.LockWait.Milliseconds())
	e.replica.txns.turns.add(e.turn, now)
}

// turnEnded says that the transaction's home has its result.
type turnEnded struct {
	replica *replicaHandle
	beganUs uint64
}

func (e turnEnded) handle(*worker) {
	e.replica.txns.turns.drop(func(u turn) bool { return u.beganUs == e.beganUs })
}
