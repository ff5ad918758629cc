package execute

import (
	"context"
	"errors"
	"time"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/write"
)

// This file runs contended requests as jobs, so that they share commits instead of competing for their keys.
//
// It applies to transactions that write, and to writes to collections. Such a request starts as a job in two cases:
//   - One of its partition hashes is in use by queued jobs. The request joins their queue, because a direct write
//     could make their commit conflict (C17).
//   - One of its partition hashes is claimed.

// errTooManyConflicts is returned when a transaction has run as a job maxQueuedRuns times without committing.
var errTooManyConflicts = kvpb.Errorf(kvpb.Reason_REASON_BUSY, "other writes kept changing the command's keys; nothing was written: try again")

// writesQueuedKeys reports whether the request should start as a job, so that it does not compete with other jobs.
// All of these must hold:
//   - The request writes.
//   - One of its partition hashes is claimed, or is in use by the same user's queued jobs.
//   - It changes collections, or has keys with several hashes.
func (x *execution) writesQueuedKeys() bool {
	runner, txn := x.executor.config.Runner, x.request.GetTxn()
	if (runner.Jobs() == 0 && !runner.HasClaims()) || x.request.GetGet() != nil || (txn != nil && !write.TxnWrites(txn)) {
		return false
	}
	keys, _ := keysOf(x.request)
	_, oneHash := optimistic.HashOf(keys)
	return (x.ops || !oneHash) && runner.Queued(x.user, keys)
}

// keysOf returns all keys of a request, and those of them that a job must read. A key need not be read if a Txn
// simply overwrites it with an unconditional put.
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

// enqueue runs the request as a job. It also charges the user's quotas for the written data and for the size of the
// response. These would otherwise go uncharged, because the router sends a job's commit under its own identity.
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
	var worked work.Units
	e.submit(x.client, &optimistic.Job{
		User: x.user, Keys: keys, Overwrites: len(read) == 0, JoinsOnly: x.ops && x.strategy != editing,
		Deadline: x.deadline, Extended: x.extended,
		Run: func(_ context.Context, tx *optimistic.Tx) (err error) {
			runs++
			if runs > maxQueuedRuns && len(read) > 0 {
				return errTooManyConflicts
			}
			if err := tx.Prefetch(read); err != nil {
				return err
			}
			before := tx.Worked()
			response, err = x.runIn(tx)
			worked = tx.Worked() - before
			return err
		},
		Done: func(err error) {
			reservation.AddDeliveries(x.request, response)
			reservation.Settle()
			if err != nil {
				x.handleJobError(err)
				return
			}
			e.config.Sample(caller, x.request, response, worked)
			if caller.Metered() {
				caller.ChargeResponse(response.SizeVT())
			}
			x.finish(response)
		},
	})
}

func (x *execution) runIn(tx *optimistic.Tx) (*kvpb.Response, error) {
	txn := x.request.GetTxn()
	if (x.mayReadMuch && txn != nil) || (x.runsEachOperation() && x.exceedsStore) {
		return x.runEach(tx, txn)
	}
	response, err := tx.Do(x.request)
	if x.runsEachOperation() && response.GetError().GetReason() == kvpb.Reason_REASON_TOO_LARGE {
		return x.runEach(tx, txn)
	}
	if err == nil && x.merged && mayHaveMetLimit(tx, response) {
		return nil, errCannotShare
	}
	return response, err
}

// handleJobError is called when a command has failed as a job. It passes the error to handleResponse, which may try
// another strategy.
//
// The command may be retried as a job only if the error is errTooManyConflicts. Such retries stop once
// Config.RetryTime has passed since the command was first queued.
func (x *execution) handleJobError(err error) {
	d := kvpb.DetailOf(err)
	if d == nil {
		d = kvpb.Detail(kvpb.Reason_REASON_FAULT, "%s", err.Error())
	}
	if errors.As(err, new(discarded)) {
		x.finish(kvpb.ErrorResponse(d))
		return
	}
	x.noMoreJobs = !errors.Is(err, errTooManyConflicts) || time.Since(x.queuedAt) > x.executor.config.RetryTime
	x.jobRefusal = d
	x.handleResponse(kvpb.ErrorResponse(d))
}
