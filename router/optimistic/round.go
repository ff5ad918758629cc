package optimistic

import (
	"errors"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// maxRunTime ends a round early, so that slow jobs do not delay the commit of those before.
// After a read has timed out, the remaining jobs fail together in the next round's prefetch.
const maxRunTime = 20 * time.Millisecond

// round is a group of jobs that commit together. No job joins after the first read, so every
// read lies within the call of every job.
type round struct {
	runner    *Runner
	hash      partition.Hash
	jobs      []*Job
	postponed []*Job    // to the next round
	deadline  time.Time // of retries

	claimID     string        // empty until the round claims the turn
	attemptTime time.Duration // of the last attempt, without its wait for the turn
}

// run finishes or postpones every job.
func (r *round) run() {
	began, maxWait := time.Now(), 2*r.runner.config.RetryTime
	for len(r.jobs) > 0 && began.Sub(r.jobs[0].submitted) > maxWait {
		r.runner.finish(r.jobs[0], busy("the script waited %v behind others on its keys; nothing was written: send less at once", maxWait))
		r.jobs = r.jobs[1:]
	}
	if len(r.jobs) == 0 {
		return
	}
	r.deadline = began.Add(r.runner.config.RetryTime)
	err := r.commit()
	for _, j := range r.jobs {
		r.runner.finish(j, err)
	}
	r.endTurn()
}

// commit repeats attempts until one has no conflict.
func (r *round) commit() error {
	tx := newTx(r.runner, r.hash)
	defer tx.reset()
	for attempts := 1; ; attempts++ {
		if done, err := r.attempt(tx); done || err != nil {
			return err
		}
		r.runner.Conflicts.Add(1)
		// The first attempt with a claim can still lose to writes that were under way.
		if attempts > claimAfter+1 && time.Now().After(r.deadline) {
			return busy("other writes changed the script's keys in each of %d attempts; nothing was written: try again", attempts)
		}
		if attempts >= claimAfter {
			r.claimTurn()
		}
	}
}

// attempt runs the jobs and tries to commit. After a conflict tx is ready for the next attempt.
func (r *round) attempt(tx *Tx) (done bool, err error) {
	began := time.Now()
	if err := tx.prefetch(r.jobs); err != nil {
		return false, err
	}
	r.runJobs(tx)
	txn := tx.commitRequest()
	if txn == nil {
		return true, nil
	}
	r.attemptTime = time.Since(began)
	if len(txn.ThenOps) > 0 && !r.awaitTurn() {
		return false, busy("scripts of other routers kept the script's keys busy; nothing was written: try again")
	}
	reads, sent := txn.ElseOps, time.Now()
	response, err := r.runner.call(&kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}})
	r.attemptTime += time.Since(sent)
	if err != nil && len(reads) > 0 && kvpb.DetailOf(err).GetReason() == kvpb.Reason_REASON_TOO_LARGE {
		tx.reset() // a conflict, whose new values did not fit into the response
		return false, nil
	}
	if err != nil {
		return false, err
	}
	result := response.GetTxn()
	if result.Succeeded {
		r.runner.Commits.Add(1)
		return true, nil
	}
	tx.restart(reads, result.Answers)
	return false, nil
}

// runJobs runs the jobs in order, and keeps those that the commit decides.
func (r *round) runJobs(tx *Tx) {
	began, rest := time.Now(), r.jobs
	r.jobs = r.jobs[:0]
	for all := len(rest); len(rest) > 0 && (len(rest) == all || time.Since(began) < maxRunTime); rest = rest[1:] {
		j := rest[0]
		err := tx.run(j)
		if err == nil {
			r.jobs = append(r.jobs, j)
			continue
		}
		if errors.Is(err, errTooLarge) && len(r.jobs) > 0 {
			break // it may fit alone
		}
		r.runner.finish(j, err)
	}
	r.postponed = slices.Concat(rest, r.postponed)
}
