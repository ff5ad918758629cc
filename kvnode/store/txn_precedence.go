package store

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// maxPrecedences bounds the precedences of a replica. The oldest transactions keep theirs.
const maxPrecedences = 256

// keyWaitShare is the share of LockWait for which a precedence lasts that the lock of a key has caused. Its transaction
// comes back without a pause.
const keyWaitShare = 4

// precedence reserves a key for a transaction over shards that a lock has aborted (X40).
//
// Such a transaction cannot wait at the lock, and the shared locks of steady readers overlap, so it would never get the
// key. Until it is decided, or has not come back for LockWait, no younger transaction may lock a range with that key.
// If rivals for one range each have precedence on a key in it, the older one goes first.
//
// A transaction that waits in its router's line gets precedence at any lock, and no younger one may lock the key itself.
// Another router's line would otherwise pass the lock on for ever (X66).
//
// Precedences affect only progress, so a new leader does without them.
type precedence struct {
	beganUs uint64 // identifies the transaction in all its attempts
	key     string
	attempt command.TxnID // the latest one that this shard has admitted
	untilMs uint64        // on the store's monotonic clock
	inLine  bool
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

// reservedKey returns a key of the TxnPrepare that an older transaction in line waits for, or nil. A transaction without
// an age is the youngest. It must follow precede, which drops the lapsed precedences.
func (t precedences) reservedKey(c *command.Command, beganUs uint64) []byte {
	for _, u := range t {
		if !u.inLine || (beganUs != 0 && beganUs <= u.beganUs) {
			continue
		}
		for key := range c.Accesses() {
			if string(key) == u.key {
				return key
			}
		}
	}
	return nil
}

// refuseReserved names the key as a lock without a holder, so that the router lines up its transactions there.
func (h *replicaHandle) refuseReserved(key []byte) *kvpb.ErrorDetail {
	d, hash := busy(h.shard, 1, "an earlier transaction waits for a key of this one in shard %v", h.shard), uint32(partition.Of(key))
	d.Lock = &kvpb.TxnLock{Attempt: &kvpb.TxnAttempt{Home: hash}, Hash: hash, Key: slices.Clone(key), HomesMove: h.homesMove()}
	return d
}

// homesMove reports whether the cluster has only routers that follow a forward (X67).
func (h *replicaHandle) homesMove() bool { return h.level.load() >= level.MovedHomes }

// noteStep follows a transaction through its admitted steps. It ends its precedences when its part commits, or is
// dropped after the client has been answered.
func (t *precedences) noteStep(c *command.Command, beganUs uint64, answered bool) {
	if c.Kind == command.TxnFinish && (c.Step.Commit || answered) {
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
			u.untilMs = max(u.untilMs, next.untilMs)
		}
	}
	at, _ := slices.BinarySearchFunc(*t, next.beganUs, func(u precedence, us uint64) int { return cmp.Compare(u.beganUs, us) })
	*t = slices.Insert(*t, at, next)
	*t = (*t)[:min(len(*t), maxPrecedences)]
}

func (t *precedences) drop(over func(precedence) bool) { *t = slices.DeleteFunc(*t, over) }

// part returns the part in a TxnPrepare or TxnDecide, or nil.
func (r *Request) part() *kvpb.TxnPart {
	return cmp.Or(r.Call.GetTxnPrepare().GetPart(), r.Call.GetTxnDecide().GetPart())
}

// beganUs returns when the transaction of a TxnPrepare or TxnDecide began, or zero.
func (r *Request) beganUs() uint64 { return r.part().GetBeganUs() }

// reportPrecedence tells the worker that an applied step begins or ends a precedence. It does so before the router can send the
// next step.
func (r *Request) reportPrecedence() {
	beganUs, out := r.beganUs(), &r.proposal.Outcome
	if beganUs == 0 || out.Step == nil {
		return
	}
	switch w, lock := r.store.workerOf(r.shard()), out.Step.Lock; {
	case lock != nil && (lock.HasRanges || r.part().InLine):
		lasts := r.store.config.LockWait
		if !lock.HasRanges {
			lasts /= keyWaitShare
		}
		w.inbox.post(precedenceBegan{r.replica, precedence{beganUs: beganUs, key: string(lock.Key), inLine: r.part().InLine}, lasts})
	case out.Step.Result != nil:
		w.inbox.post(precedenceEnded{r.replica, beganUs})
	}
}

type precedenceBegan struct {
	replica    *replicaHandle
	precedence precedence
	lasts      time.Duration
}

func (e precedenceBegan) handle(w *worker) {
	now := w.store.config.Raft.Elapsed()
	e.precedence.untilMs = now + uint64(e.lasts.Milliseconds())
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
