package execute

import (
	"context"
	"errors"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/write"
)

// Once a transaction has become a job, its partition hashes are assigned to that job's queue. Until the queue has
// drained, further transactions that write to those hashes join the queue as jobs at once. A transaction also becomes
// a job if a round of any router has claimed one of its hashes. The same rules apply to a write to a collection,
// which would otherwise make the scripts in the queue conflict (C17).

// errTooManyConflicts ends the job of a transaction that has run maxQueuedRuns times without committing.
var errTooManyConflicts = kvpb.Errorf(kvpb.Reason_REASON_BUSY, "other writes kept changing the command's keys; nothing was written: try again")

// writesQueuedKeys reports whether the request should become a job at once. That is so if the request writes, and
// uses a hash that queued jobs have declared or that a claim covers. The result is false for a request on strings of
// one hash, because such a request takes no locks.
func (x *execution) writesQueuedKeys() bool {
	runner, txn := x.executor.config.Runner, x.request.GetTxn()
	if runner.Jobs() == 0 && !runner.HasClaims() || txn != nil && !write.TxnWrites(txn) {
		return false
	}
	keys, _ := keysOf(x.request)
	_, oneHash := optimistic.HashOf(keys)
	return (x.ops || !oneHash) && runner.Queued(x.user, keys)
}

// keysOf returns all keys of a request, and the subset that a job must read. That subset lacks the keys that a plain
// put only overwrites.
func keysOf(r *kvpb.Request) (all, read [][]byte) {
	add := func(key []byte, overwritten bool) {
		all = append(all, key)
		if !overwritten {
			read = append(read, key)
		}
	}
	if op := r.GetGeneric(); op != nil {
		add(op.Key, false)
	}
	for _, w := range r.GetBatchWrite().GetWrites() {
		add(write.Of(w).Key, false)
	}
	for _, compare := range r.GetTxn().GetCompare() {
		add(compare.Key, false)
	}
	for _, op := range r.GetTxn().GetThenOps() {
		if get := op.GetGet(); get != nil {
			add(get.Key, false)
			continue
		}
		put := op.GetWrite().GetPut()
		add(write.Of(op.GetWrite()).Key, put != nil && put.Condition == nil && put.Expiry == nil && !put.ReturnPrevious)
	}
	return all, read
}

// enqueue runs the request as a job. The runner commits under the router's identity and not the user's, so this
// method must itself charge the user's quotas for the storage and the response.
func (x *execution) enqueue() {
	e, caller := x.executor, x.client.Caller
	if x.queuedAt.IsZero() {
		x.queuedAt = time.Now()
		e.Queued.Add(1)
	}
	reservation, d := caller.ReserveFor("commit", x.request, &guard.Wait{Arrived: x.queuedAt, Context: x.client.Context, Deadline: x.deadline})
	if d != nil {
		x.finish(kvpb.ErrorResponse(d))
		return
	}
	keys, read := keysOf(x.request)
	runs := 0
	var response *kvpb.Response
	e.submit(x.client, &optimistic.Job{
		User: x.user, Keys: keys, Overwrites: len(read) == 0, JoinsOnly: x.ops, Deadline: x.deadline,
		Run: func(_ context.Context, tx *optimistic.Tx) (err error) {
			runs++
			if runs > maxQueuedRuns && len(read) > 0 {
				return errTooManyConflicts
			}
			if err := tx.Prefetch(read); err != nil {
				return err
			}
			response, err = tx.Do(x.request)
			return err
		},
		Done: func(err error) {
			reservation.AddDeliveries(x.request, response)
			reservation.Settle()
			if err != nil {
				x.handleJobError(err)
				return
			}
			e.config.Sample(caller, keys[0], x.request, response)
			if caller.Metered() {
				caller.ChargeResponse(response.SizeVT())
			}
			x.finish(response)
		},
	})
}

// handleJobError passes the error of a job on to x.handle. The command may become a job again only if this job failed
// because of too many conflicts, and Config.RetryTime has not passed.
func (x *execution) handleJobError(err error) {
	d := kvpb.DetailOf(err)
	if d == nil {
		d = kvpb.Detail(kvpb.Reason_REASON_FAULT, "%s", err.Error())
	}
	x.noMoreJobs = !errors.Is(err, errTooManyConflicts) || time.Since(x.queuedAt) > x.executor.config.RetryTime
	x.handleResponse(kvpb.ErrorResponse(d))
}
