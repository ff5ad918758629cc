package resp

import (
	"context"
	"errors"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/optimistic"
	"github.com/miruvor/miruvor/router/resp/commands"
	"github.com/miruvor/miruvor/router/transact"
	"github.com/miruvor/miruvor/shard/write"
)

// contender is a Txn or an atomic batch over any keys on its way to the stores (X15).
//
// Transactions over shards that want the same keys abort each other, and with enough of them hardly
// any commits. Jobs on the same keys share a commit instead. So a transaction that a lock has aborted
// becomes a job. Its queue then holds its hashes, and further writes to those join the queue at once,
// until it has drained. So do writes to hashes that a round of any router has claimed.
//
// A job can fail where locks would not: plain writes can defeat each of its runs, and it needs memory
// for the values that it reads. The transaction then tries locks again.
//
// A write to a collection is a contender too, although it takes no locks. It joins the queue that holds
// its hash, because it would otherwise defeat the scripts there (C17). It also becomes a job if the
// shard cannot keep its result for a retry: a job reads first, and commits without a result (C12).
//
// It changes its way only after a refusal, which had no effect (X10).
type contender struct {
	conn    *conn
	user    string
	request *kvpb.Request
	options transact.Options
	respond func(transact.Result)
	oneHash bool // it needs no coordinator

	deadline time.Time // of all its ways together
	queuedAt time.Time // when it first became a job
	lastTry  bool      // it does not become one again
}

// maxContenderRuns is well above what a job needs against others that respect its claim (X18).
const maxContenderRuns = 8

// lastTryShare: locks are tried again only while that part of the time is left. Later, the outcome
// would often be unknown.
const lastTryShare = 10

var errDefeated = kvpb.Errorf(kvpb.Reason_REASON_BUSY, "other writes kept changing the command's keys; nothing was written: try again")

func (c *conn) newContender(r *kvpb.Request) *contender {
	return &contender{conn: c, user: c.caller.Name(), request: r, deadline: time.Now().Add(c.server.config.Store.Timeout())}
}

// startTxn starts a request whose rights have been checked. A Redis reply shows no versions.
func (c *conn) startTxn(r *kvpb.Request, o transact.Options, respond func(transact.Result)) {
	o.NoVersions = true
	t := c.newContender(r)
	t.options, t.respond = o, respond
	if t.writesQueuedKeys() {
		t.runAsJob()
		return
	}
	t.tryLocks()
}

// startOps starts a write of one hash that holds ops, and whose rights have been checked.
func (c *conn) startOps(r *kvpb.Request, respond func(*kvpb.Response)) {
	t := c.newContender(r)
	t.oneHash = true
	t.respond = func(result transact.Result) {
		if result.Response.GetError() == nil && !c.server.hasCollections.Load() {
			c.server.hasCollections.Store(true)
		}
		respond(result.Response)
	}
	if c.batch.observe == nil && t.writesQueuedKeys() { // WATCH needs versions, which a job's results lack
		t.runAsJob()
		return
	}
	t.tryLocks()
}

// tryLocks gives the request to the stores, until a lock aborts it.
func (t *contender) tryLocks() {
	o := t.options
	o.MaxAborts = 1
	t.send(o, func(result transact.Result) {
		if (optimistic.LockedOut(result) || result.Response.GetError().GetResultNotKept()) && !t.lastTry {
			t.runAsJob()
			return
		}
		t.respond(result)
	})
}

func (t *contender) send(o transact.Options, respond func(transact.Result)) {
	store, ctx := t.conn.server.config.Store, t.conn.ctx
	if !t.oneHash {
		o.Until = t.deadline
		store.StartTxn(ctx, t.request, o, respond)
		return
	}
	respondOne := func(r *kvpb.Response) { respond(transact.Result{Response: r}) }
	if t.queuedAt.IsZero() {
		store.Start(ctx, t.request, respondOne)
		return
	}
	store.StartUntil(ctx, t.request, t.deadline, respondOne)
}

// writesQueuedKeys is false for strings of one hash, which take no locks.
func (t *contender) writesQueuedKeys() bool {
	runner, txn := t.conn.server.runner, t.request.GetTxn()
	if runner.Jobs() == 0 && !runner.Starving() || txn != nil && !write.TxnWrites(txn) {
		return false
	}
	keys, _ := t.keys()
	_, oneHash := optimistic.HashOf(keys)
	return (t.oneHash || !oneHash) && runner.Queued(t.user, keys)
}

// keys returns all keys, and those that are not just overwritten.
func (t *contender) keys() (all, read [][]byte) {
	add := func(key []byte, overwritten bool) {
		all = append(all, key)
		if !overwritten {
			read = append(read, key)
		}
	}
	if op := t.request.GetGeneric(); op != nil {
		add(op.Key, false)
	}
	for _, w := range t.request.GetBatchWrite().GetWrites() {
		add(write.Of(w).Key, false)
	}
	for _, compare := range t.request.GetTxn().GetCompare() {
		add(compare.Key, false)
	}
	for _, op := range t.request.GetTxn().GetThenOps() {
		if get := op.GetGet(); get != nil {
			add(get.Key, false)
			continue
		}
		put := op.GetWrite().GetPut()
		add(write.Of(op.GetWrite()).Key, put != nil && put.Condition == nil && put.Expiry == nil && !put.ReturnPrevious)
	}
	return all, read
}

func (t *contender) runAsJob() {
	c := t.conn
	if t.queuedAt.IsZero() {
		t.queuedAt = time.Now()
		c.server.stats.contended.Add(1)
	}
	reservation, d := c.caller.ReserveFor("commit", t.request)
	if d != nil {
		t.respond(transact.Result{Response: kvpb.ErrorResponse(d)})
		return
	}
	keys, read := t.keys()
	runs := 0
	var response *kvpb.Response
	c.server.runner.Submit(&optimistic.Job{
		Context: c.ctx, User: t.user, Keys: keys, Overwrites: len(read) == 0, Guest: t.oneHash, Abandoned: c.hungUp,
		Client: c, Deadline: t.deadline,
		Run: func(_ context.Context, tx *optimistic.Tx) (err error) {
			runs++
			if runs > maxContenderRuns && len(read) > 0 {
				return errDefeated
			}
			if err := tx.Prefetch(read); err != nil {
				return err
			}
			response, err = tx.Do(t.request)
			return err
		},
		Done: func(err error) {
			reservation.AddDeliveries(t.request, response)
			reservation.Settle()
			if err != nil {
				t.fail(err)
				return
			}
			c.sampleInJob(&commands.KeyRequest{Request: t.request, Key: keys[0]}, response)
			if c.caller.Metered() {
				c.caller.ChargeResponse(response.SizeVT())
			}
			t.respond(transact.Result{Response: response})
		},
	})
}

// fail handles the error of the job. What a job cannot hold goes to the coordinator after all.
func (t *contender) fail(err error) {
	switch d := kvpb.DetailOf(err); {
	case d == nil:
		t.respond(transact.Result{Response: commands.Refused(kvpb.Reason_REASON_FAULT, err.Error())})
	case d.Reason == kvpb.Reason_REASON_CROSS_SHARD, d.Reason == kvpb.Reason_REASON_TOO_LARGE:
		go t.send(t.options, t.respond)
	case d.Reason == kvpb.Reason_REASON_BUSY && d.Kind == kvpb.Kind_KIND_REFUSED && time.Until(t.deadline) > t.conn.server.config.Store.Timeout()/lastTryShare:
		t.lastTry = !errors.Is(err, errDefeated) || time.Since(t.queuedAt) > t.conn.server.config.RetryTime
		go t.tryLocks()
	default:
		t.respond(transact.Result{Response: kvpb.ErrorResponse(d)})
	}
}
