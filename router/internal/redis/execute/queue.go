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

// Once a transaction has become a job, its queue holds its hashes. Further writes to those join the
// queue at once, until it has drained. So do writes to hashes that a round of any router has claimed.
// A write with ops joins too, because it would otherwise defeat the scripts there (C17).

var errDefeated = kvpb.Errorf(kvpb.Reason_REASON_BUSY, "other writes kept changing the command's keys; nothing was written: try again")

// writesQueuedKeys is false for strings of one hash, which take no locks.
func (x *execution) writesQueuedKeys() bool {
	runner, txn := x.executor.config.Runner, x.request.GetTxn()
	if runner.Jobs() == 0 && !runner.Starving() || txn != nil && !write.TxnWrites(txn) {
		return false
	}
	keys, _ := keysOf(x.request)
	_, oneHash := optimistic.HashOf(keys)
	return (x.ops || !oneHash) && runner.Queued(x.user, keys)
}

// keysOf returns all keys of a request, and those that it does not just overwrite.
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

// enqueue runs the request as a job. The runner commits as the router, so the caller's storage and response are charged here.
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
				return errDefeated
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

// handleJobError lets only a job that was defeated return to the queue later.
func (x *execution) handleJobError(err error) {
	d := kvpb.DetailOf(err)
	if d == nil {
		d = kvpb.Detail(kvpb.Reason_REASON_FAULT, "%s", err.Error())
	}
	x.lastTry = !errors.Is(err, errDefeated) || time.Since(x.queuedAt) > x.executor.config.RetryTime
	x.handleResponse(kvpb.ErrorResponse(d))
}
