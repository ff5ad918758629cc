package optimistic

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// dryRun is the state of an attempt's dry runs. A dry run finds out which keys the remaining jobs of a round are going
// to read, where a prediction cannot (C18).
//
// A script that derives a key, as a job queue does from the ID that it pops, makes its whole round wait for a round
// trip. The next job is most likely a call of the same script, and would wait again. So after a job has waited, the
// round does this:
//
//  1. It runs the remaining jobs. Each key that the round lacks is treated as absent, and noted.
//  2. It undoes all their writes.
//  3. It reads the noted keys in one step.
//
// A key that was wrongly treated as absent can hide further keys. The next job then waits too, and another dry run
// follows. Fetched data is the only effect of a dry run, so the run that counts never sees a pretended absence.
//
// With 64 BullMQ jobs at once, a job with a priority takes 1.9 round trips for reads. Plain jobs need no dry run.
type dryRun struct {
	// runs counts the dry runs of the attempt. It jumps to maxDryRuns if one has found nothing to read.
	runs int
	// mayWaitOnce is true after a prediction. One job may then wait without causing a dry run, as it does when it
	// reaches the next node of a list.
	mayWaitOnce bool
	// active is true during a dry run.
	active bool
	// missed holds the reads that the current dry run has deferred.
	missed []lookup
}

// prefetchForLaterJobs tries to spare the later jobs of a round the wait that the previous job had, by a prediction or
// else by a dry run. waiter is that previous job, or nil if it has failed. The result is the time that this took.
func (tx *Tx) prefetchForLaterJobs(waiter *Job, later []*Job) time.Duration {
	began := time.Now()
	switch {
	case waiter != nil && tx.predict(waiter, later):
		tx.dryRun.mayWaitOnce = true
	case tx.dryRun.mayWaitOnce:
		tx.dryRun.mayWaitOnce = false
	default:
		tx.prefetchByDryRun(later)
	}
	return time.Since(began)
}

// prefetchByDryRun makes a dry run of the jobs and reads what they have missed. It does nothing if too few jobs remain,
// or if the attempt has used up its dry runs.
func (tx *Tx) prefetchByDryRun(jobs []*Job) {
	s := &tx.dryRun
	if s.runs == maxDryRuns || len(jobs) < minDryRunJobs || tx.confined {
		return
	}
	s.runs++
	s.active, s.missed = true, nil
	tx.limit = sharedTx
	tx.clearUndo()
	tx.dryRunJobs(jobs)
	tx.rollBack()
	s.active = false
	if len(s.missed) == 0 {
		s.runs = maxDryRuns
		return
	}
	tx.runner.DryRuns.Add(1)
	tx.fetchBestEffort(&fetch{unsent: s.missed})
}

// dryRunJobs calls Job.DryRun of each job in order. It stops when several jobs in a row have missed nothing, at a limit
// on size or time, or at a conflict.
func (tx *Tx) dryRunJobs(jobs []*Job) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	timeout := time.AfterFunc(maxRunTime, cancel)
	defer timeout.Stop()
	began, withoutMiss := time.Now(), 0
	for i, j := range jobs {
		if j.DryRun == nil {
			continue
		}
		timeout.Reset(runTime(i) - time.Since(began))
		before := len(tx.dryRun.missed)
		tx.job, tx.Found = j, nil
		err := tx.runner.runPaced(ctx, tx, j, j.DryRun)
		withoutMiss++
		if len(tx.dryRun.missed) > before {
			withoutMiss = 0
		}
		if withoutMiss == minDryRunJobs || len(tx.dryRun.missed) >= maxPrefetchedReads || ctx.Err() != nil || tx.late() || exceedsCapacity(err) || isConflict(err) {
			return
		}
	}
}

// defers reports whether a read is put off until the end of the dry run, and notes it if so. The nodes for a pop are
// fetched at once instead, because the pop's reply usually names the next key, and the following jobs need the same
// nodes.
func (s *dryRun) defers(l lookup) bool {
	if !s.active {
		return false
	}
	if code := collection.CodeOf(l.op); code.Reads() && code.Writes() {
		return false
	}
	if len(s.missed) < maxPrefetchedReads {
		s.missed = append(s.missed, l)
	}
	return true
}

// replyAsIfAbsent answers an op whose node the dry run has deferred, as if the op's key did not exist.
func replyAsIfAbsent(r *kvpb.Request) (*kvpb.Response, error) {
	encoded := r.GetGet().GetOp()
	if encoded == nil {
		encoded = write.Of(r).Value
	}
	op, err := collection.ParseOp(encoded)
	if err != nil {
		return nil, err
	}
	result, err := collection.Run(&op, collection.Stored{})
	reply := write.Result{Op: command.Collection, Applied: true, Text: string(result.Reply)}
	return reply.Response(), err
}
