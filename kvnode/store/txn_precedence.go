package store

import (
	"cmp"
	"slices"

	"github.com/miruvor/miruvor/shard/command"
)

// maxPrecedences bounds the precedences of a replica. The oldest transactions keep theirs.
const maxPrecedences = 256

// precedence reserves a key for a transaction over shards that the holder of a range has aborted (X40).
//
// Such a transaction cannot wait at the lock, and the shared locks of steady readers overlap, so it would never get the
// key. Until it is decided, or has not come back for LockWait, no younger transaction may lock a range with that key.
// If rivals for one range each have precedence on a key in it, the older one goes first.
//
// Precedences affect only progress, so a new leader does without them.
type precedence struct {
	beganUs uint64 // identifies the transaction in all its attempts
	key     string
	attempt command.TxnID // the latest one that this shard has admitted
	untilMs uint64        // on the store's monotonic clock
}

// precedences is sorted by age, and belongs to the worker.
type precedences []precedence

// precede reports whether an older transaction has precedence in a range of the TxnPrepare.
func (t *precedences) precede(c *command.Command, beganUs, nowMs uint64) bool {
	t.drop(func(u precedence) bool { return u.untilMs <= nowMs })
	if len(*t) == 0 {
		return false
	}
	spans := c.Spans()
	return slices.ContainsFunc(*t, func(u precedence) bool { return u.beganUs < beganUs && spans.Contains(u.key) })
}

// noteStep follows a transaction through its admitted steps, and ends its precedences when its part commits.
func (t *precedences) noteStep(c *command.Command, beganUs uint64) {
	if c.Kind == command.TxnFinish && c.Step.Commit {
		t.drop(func(u precedence) bool { return u.attempt == c.Step.ID })
	}
	for i := range *t {
		if u := &(*t)[i]; u.beganUs == beganUs {
			u.attempt = c.Step.ID
		}
	}
}

func (t *precedences) add(next precedence, nowMs uint64) {
	t.drop(func(u precedence) bool { return u.untilMs <= nowMs || (u.beganUs == next.beganUs && u.key == next.key) })
	for i := range *t {
		if u := &(*t)[i]; u.beganUs == next.beganUs {
			u.untilMs = next.untilMs
		}
	}
	at, _ := slices.BinarySearchFunc(*t, next.beganUs, func(u precedence, us uint64) int { return cmp.Compare(u.beganUs, us) })
	*t = slices.Insert(*t, at, next)
	*t = (*t)[:min(len(*t), maxPrecedences)]
}

func (t *precedences) drop(over func(precedence) bool) { *t = slices.DeleteFunc(*t, over) }

// beganUs returns when the transaction of a TxnPrepare or TxnDecide began, or zero.
func (r *Request) beganUs() uint64 {
	return cmp.Or(r.Call.GetTxnPrepare().GetPart(), r.Call.GetTxnDecide().GetPart()).GetBeganUs()
}

// reportPrecedence tells the worker that an applied step begins or ends a precedence. It does so before the router can send the
// next step.
func (r *Request) reportPrecedence() {
	beganUs, out := r.beganUs(), &r.proposal.Outcome
	if beganUs == 0 || out.Step == nil {
		return
	}
	switch w, lock := r.store.workerOf(r.shard()), out.Step.Lock; {
	case lock != nil && lock.HasRanges:
		w.inbox.post(precedenceBegan{r.replica, precedence{beganUs: beganUs, key: string(lock.Key)}})
	case out.Step.Result != nil:
		w.inbox.post(precedenceEnded{r.replica, beganUs})
	}
}

type precedenceBegan struct {
	replica    *replicaHandle
	precedence precedence
}

func (e precedenceBegan) handle(w *worker) {
	now := w.store.config.Raft.Elapsed()
	e.precedence.untilMs = now + uint64(w.store.config.LockWait.Milliseconds())
	e.replica.txns.precedences.add(e.precedence, now)
}

// precedenceEnded says that the transaction's home has its result.
type precedenceEnded struct {
	replica *replicaHandle
	beganUs uint64
}

func (e precedenceEnded) handle(*worker) {
	e.replica.txns.precedences.drop(func(u precedence) bool { return u.beganUs == e.beganUs })
}
