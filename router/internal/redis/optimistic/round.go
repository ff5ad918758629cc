package optimistic

import (
	"errors"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// runTime returns how long a round may spend on running the given number of jobs.
func runTime(jobs int) time.Duration { return maxRunTime + time.Duration(jobs)*runTimePerJob }

// round is a group of jobs from one queue that run in order and commit together. The goroutine of the queue owns it.
//
// A round makes attempts until one has no conflict. An attempt has three steps:
//
//  1. It reads the declared keys of all jobs in one round trip.
//  2. It runs the jobs one after the other on one Tx, so each job sees the writes of the earlier ones.
//  3. It sends one commit, which compares the versions of all that was read and applies all writes.
//
// After claimAfter conflicts the round asks other writers to wait (claims.go). After backOffAfter conflicts it ends,
// and its jobs try again in later rounds (backoff.go).
//
// Invariants:
//
//   - No job joins after the round's first read. Every read thus happens after every job was submitted, which
//     linearizability requires.
//   - A job runs again only if the previous attempt is known to have had no effect (X20).
//   - A job that fails leaves no write in the Tx, and does not fail the other jobs.
type round struct {
	runner *Runner
	queue  queueID
	// jobs are the jobs whose outcome the next commit decides.
	jobs []*Job
	// postponed holds the jobs that go first in the queue's next round.
	postponed []*Job
	// deadline is the time at which the round's jobs stop retrying after conflicts. It becomes their Job.retryUntil
	// if the round backs off.
	deadline time.Time
	// began is when the first attempt started.
	began time.Time
	// refunded is the total time by which the round has extended its jobs' deadlines since its first attempt
	// (deadline.go).
	refunded time.Duration
	// parked holds the jobs that will wait outside the queue, for a shard's leader or for a backoff (parked.go).
	parked []parkedJob
	// parkedBehind holds the jobs that must wait because an earlier job of their client is parked.
	parkedBehind []*Job

	// claim is the round's claim on its hashes, if it has announced one.
	claim ownClaim
	// attemptTime is the duration of the round's longest attempt, without its wait for claims.
	attemptTime time.Duration
}

// run finishes, postpones or parks every job of the round.
func (r *round) run() {
	r.began = time.Now()
	r.deadline = r.began.Add(r.runner.config.RetryTime)
	err := r.commit()
	for _, j := range r.jobs {
		r.runner.finishQueued(j, err)
	}
}

// commit repeats attempts until one ends without a conflict, or until the round backs off. It returns the outcome for
// the jobs that remain in r.jobs.
func (r *round) commit() (err error) {
	tx := newTx(r.runner)
	defer tx.close()
	tx.unconfirmed = slices.ContainsFunc(r.jobs, func(j *Job) bool { return j.Writes })
	for conflicts, backOffAt := 0, backOffAfter; ; {
		r.dropOverdue(err)
		if len(r.jobs) == 0 {
			return nil
		}
		err = r.attempt(tx)
		if r.separateJobs(err) || r.removeJobsOfShard(tx, err) {
			err = nil
			tx.restart(&conflict{})
			continue
		}
		if err != nil && tx.late() && hadNoEffect(err) {
			tx.restart(&conflict{})
			continue
		}
		c, ok := errors.AsType[*conflict](err)
		if !ok {
			return err
		}
		if c.confine {
			tx.restart(c)
			continue
		}
		conflicts++
		r.runner.Conflicts.Add(1)
		if conflicts < claimAfter && !r.isSlow() {
			tx.restart(c)
			continue
		}
		if wasIncomplete := r.claim.addKeys(tx); wasIncomplete {
			backOffAt = min(conflicts+claimedAttempts, maxConflicts)
		}
		if conflicts == backOffAt {
			r.backOff(&tx.contention, c, conflicts)
			return nil
		}
		if conflicts >= claimAfter && len(r.jobs) > 1 {
			tx.contention.compareReads(tx)
		}
		r.restartUnderClaim(tx, c)
	}
}

// isSlow reports whether the round's attempts take so long that it has time for only a few.
func (r *round) isSlow() bool { return r.attemptTime > r.runner.config.RetryTime/slowAttemptShare }

// restartUnderClaim announces the round's claim, and prepares the next attempt. It waits for earlier claims to end,
// because the commits of their rounds would make that attempt conflict.
func (r *round) restartUnderClaim(tx *Tx, c *conflict) {
	first := r.claim.stopRefreshing == nil
	r.claim.renew(c.hash, r.jobs, r.attemptTime)
	r.claim.awaitAll(r.waitUntil())
	if r.isSlow() {
		time.Sleep(r.runner.config.RetryTime / drainShare) // There is no signal that other routers' writes in flight have ended.
	}
	r.refund(time.Since(r.began) - r.refunded)
	tx.restart(c)
	tx.claimed, tx.newlyClaimed = r.claim.keys, first
}

// attempt runs the jobs and sends their commit. It returns a conflict if the jobs must run again.
func (r *round) attempt(tx *Tx) error {
	began, waited := time.Now(), time.Duration(0)
	defer func() { r.attemptTime = max(r.attemptTime, time.Since(began)-waited) }()
	if tx.confined {
		r.postponeOtherHashes()
	}
	tx.setDeadline(r.jobs)
	tx.prefetch(r.jobs)
	if err := r.runJobs(tx); err != nil {
		return err
	}
	if tx.wide {
		r.deadline = tx.lastStart
	}
	if err := tx.checkFieldExpiry(); err != nil {
		return err
	}
	c := r.commitRequest(tx)
	if c.txn == nil && c.put == nil {
		tx.fillCache(nil)
		return nil
	}
	ready := time.Now()
	claimed, ok := r.awaitClaims(tx)
	if tx.late() {
		return errLate
	}
	if !ok {
		r.postponeAllBut(func(j *Job) bool { return j.usesHash(claimed) })
		return busy("other routers or users kept the command's keys busy; nothing was written: try again")
	}
	waited = time.Since(ready)
	response, err := r.runner.send(c, r.commitOptions(tx))
	if err == nil || !hadNoEffect(err) {
		r.chargeCommit()
	}
	if err != nil {
		if len(tx.accepted.writes) == 0 {
			return asRefusal(err)
		}
		return err
	}
	r.runner.Commits.Add(1)
	tx.fillCache(c.versionsIn(response))
	return nil
}

// commitRequest builds the commit of an attempt. It prefers a conditional put if a conflict is unlikely. That is the
// case in the first attempt of a job that was expected to write and is alone in its round. Being alone suggests that
// its key is rarely used.
func (r *round) commitRequest(tx *Tx) commit {
	if tx.unconfirmed && len(r.jobs) == 1 && !tx.wide {
		if c, ok := tx.commitAsPut(); ok {
			return c
		}
	}
	return tx.commitRequest()
}

// removeJobsOfShard handles a commit that one shard has refused. It parks or fails the jobs that use that shard, and
// returns true if it did, so that the other jobs run again. It does nothing unless the error is a refusal, because
// after any other error the commit may have taken effect (X20).
func (r *round) removeJobsOfShard(tx *Tx, err error) (removed bool) {
	if err == nil || isConflict(err) {
		return false
	}
	d := kvpb.DetailOf(err)
	if d.GetKind() != kvpb.Kind_KIND_REFUSED || d.Shard == 0 {
		return false
	}
	var affected, others []*Job
	for _, j := range r.jobs {
		if j.keyIn(ident.ShardID(d.Shard), r.runner.config.ShardOf) != nil {
			affected = append(affected, j)
		} else {
			others = append(others, j)
		}
	}
	if len(affected) == 0 || leaderlessShard(err) == 0 && (len(others) == 0 || tx.late()) {
		return false
	}
	for _, j := range affected {
		r.parkOrFail(j, err)
	}
	r.jobs = others
	return true
}

// postponeAllBut keeps the jobs for which the callback returns true, and moves all other jobs to the next round. That
// is safe because no attempt has had an effect (X20). If the callback selects no job, the method changes nothing and
// returns false.
func (r *round) postponeAllBut(affected func(*Job) bool) bool {
	if !slices.ContainsFunc(r.jobs, affected) {
		return false
	}
	r.postponed = slices.Concat(slices.DeleteFunc(slices.Clone(r.jobs), affected), r.postponed)
	r.jobs = slices.DeleteFunc(r.jobs, func(j *Job) bool { return !affected(j) })
	return true
}

// runJobs runs the jobs in order, and leaves in r.jobs those that have succeeded. It finishes or parks a job that
// fails. It postpones the remaining jobs when the round's time is over, or when the next job cannot share the commit.
// An error means that the attempt is void, and r.jobs then holds all jobs that must run again.
func (r *round) runJobs(tx *Tx) error {
	began, rest := time.Now(), r.jobs
	// last is the previous job if it has succeeded. A failed job is finished, so the round must not touch it again.
	var last *Job
	waits := tx.waits
	inTime := func() bool { return time.Since(began)-min(tx.waited, maxUncountedWait) < runTime(len(r.jobs)) }
	r.jobs = r.jobs[:0]
	for all := len(rest); len(rest) > 0 && (len(rest) == all || inTime()); rest = rest[1:] {
		j := rest[0]
		if r.parkBehindEarlierJob(j) {
			continue
		}
		if len(r.jobs) > 0 && (j.alone || r.jobs[0].alone || r.jobs[0].uncontested && !j.uncontested) {
			break
		}
		if last != nil && tx.waits > waits && !j.alone {
			predictionBegan := time.Now()
			tx.predict(last, rest)
			// The time spent on predicting keys does not count toward the round's time.
			began = began.Add(time.Since(predictionBegan))
		}
		waits, last = tx.waits, nil
		tx.limit = tx.limitAfter(len(r.jobs))
		err := tx.run(j)
		j.alone = j.alone || tx.commitCost.costly() || tx.wide
		if err == nil && j.alone && len(r.jobs) > 0 {
			tx.rollBack()
			break
		}
		if err == nil {
			tx.accept()
			last = j
			r.jobs = append(r.jobs, j)
			continue
		}
		if exceedsCapacity(err) && len(r.jobs) > 0 {
			tx.rollBack()
			break // The job may fit within the size limits as the first job of the next round.
		}
		if errors.As(err, new(neverFits)) && all > 1 && !j.alone {
			j.alone = true // The job may fit into memory without the records that were read for the other jobs.
			tx.rollBack()
			break
		}
		err = tx.validateFailure(err)
		if isConflict(err) || errors.Is(err, errLate) || tx.late() && hadNoEffect(err) || r.failedForOthers(tx, err) {
			r.jobs = append(r.jobs, rest...)
			return err
		}
		tx.rollBack()
		tx.job = nil // A finished job belongs to its caller again.
		r.parkOrFail(j, err)
	}
	r.postponed = slices.Concat(rest, r.postponed)
	return nil
}

// failedForOthers reports whether the current job has failed only because of an earlier job of the round. That
// happens if the round's reads could not be validated because a shard that the earlier job uses has no leader.
func (r *round) failedForOthers(tx *Tx, err error) bool {
	shard := leaderlessShard(err)
	return shard != 0 && !tx.readFailed && slices.ContainsFunc(r.jobs, func(j *Job) bool { return j.keyIn(shard, r.runner.config.ShardOf) != nil })
}
