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
// A round that only reads answers a conflict with a snapshot (snapshot.go).
// After claimAfter conflicts any other round asks other writers to wait (claims.go). It stops expiry and eviction if
// those may be the cause (freeze.go). After backOffAfter conflicts it ends, and its jobs try again in later rounds (backoff.go).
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
	// deadline is the time at which the round's jobs stop retrying after conflicts. A job that is parked after
	// conflicts keeps this deadline in Job.retryUntil, so that its retry time does not start over in each round.
	deadline time.Time
	// began is when the first attempt started.
	began time.Time
	// refunded is the total time that the round has added to its jobs' deadlines since its first attempt.
	refunded time.Duration
	// parked holds the jobs that will wait outside the queue, for a shard's leader or for a backoff (parked.go).
	parked []parkedJob
	// parkedBehind holds the jobs that must wait because an earlier job of their client is parked.
	parkedBehind []*Job

	// claim is the round's claim on its hashes, if it has announced one.
	claim ownClaim
	// freeze stops expiry and eviction during an attempt, once they have caused a conflict.
	freeze ownFreeze
	// snapshot spares a round that only reads both of them.
	snapshot ownSnapshot
	// wrote says that a failed attempt has written, or that a job is expected to.
	wrote bool
	// attemptTime is the duration of the round's longest attempt, without its wait for claims.
	attemptTime time.Duration
	// computeTime is the duration of the longest run of one job, without its waits for reads.
	computeTime time.Duration
}

// run runs the round's jobs and commits them. When it returns, each job has finished, has been postponed to the next
// round, or is parked.
func (r *round) run() {
	r.began = time.Now()
	r.deadline = r.began.Add(r.runner.config.RetryTime)
	err := r.commit()
	for _, j := range r.jobs {
		r.runner.finishQueued(j, err)
	}
}

// commit runs the round's jobs and commits their writes. It tries again after a conflict, and gives up after too many
// conflicts (backoff.go).
//
// The result applies to the jobs that are still in r.jobs when commit returns. Jobs that have failed individually, or
// were parked or postponed, are no longer in that list.
func (r *round) commit() (err error) {
	tx := newTx(r.runner)
	defer tx.close()
	tx.unconfirmed = slices.ContainsFunc(r.jobs, func(j *Job) bool { return j.Writes })
	r.wrote = tx.unconfirmed
	for conflicts, backOffAt := 0, backOffAfter; ; {
		r.dropOverdue(err)
		if len(r.jobs) == 0 {
			return nil
		}
		if r.freeze.isNeeded() {
			if wait := r.beginFreeze(tx); wait > 0 {
				r.awaitShare(wait)
				return nil
			}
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
		r.runner.Conflicts.Add(1)
		r.wrote = r.wrote || tx.wrote || len(tx.accepted.writes) > 0
		if r.restartFromSnapshot(tx, c, conflicts+1) {
			continue
		}
		conflicts++
		freezesMore := r.planFreeze(tx, conflicts)
		if conflicts < claimAfter && !r.isSlow() && !r.freeze.isNeeded() {
			tx.restart(c)
			continue
		}
		if wasIncomplete := r.growClaim(tx); wasIncomplete || freezesMore {
			backOffAt = max(backOffAt, min(conflicts+claimedAttempts, maxConflicts))
		}
		if conflicts == backOffAt {
			r.backOff(&tx.contention, c, conflicts)
			return nil
		}
		if conflicts >= claimAfter {
			tx.contention.compareReads(tx)
		}
		r.restartUnderClaim(tx, c)
	}
}

// isSlow reports whether the round's attempts take so long that only a few of them fit into Config.RetryTime.
func (r *round) isSlow() bool { return r.attemptTime > r.runner.config.RetryTime/slowAttemptShare }

// restartUnderClaim prepares the next attempt after a conflict, in three steps:
//   - It announces the round's claim.
//   - It waits for rounds with earlier claims, whose commits would otherwise cause another conflict.
//   - It resets the Tx.
func (r *round) restartUnderClaim(tx *Tx, c *conflict) {
	first := r.claim.stopRefreshing == nil
	r.claim.renew(c.hash, r.jobs, r.attemptTime, r.wrote)
	began := time.Now()
	until := r.waitUntil()
	r.claim.awaitAll(until)
	r.claim.awaitWrittenKeys(tx, until)
	r.noteWait(kvpb.Wait_CAUSE_CLAIM, time.Since(began))
	if r.isSlow() {
		time.Sleep(r.runner.config.RetryTime / drainShare) // Let other routers' writes in flight finish. No signal says when they have.
	}
	r.refund(time.Since(r.began) - r.refunded)
	if r.freeze.isNeeded() {
		c = &conflict{} // The records that came with the conflict may expire before the freeze begins.
	}
	tx.restart(c)
	tx.claimed, tx.newlyClaimed = r.claim.claimed, first
}

// attempt runs the jobs and sends their commit. It returns a conflict if the jobs must run again.
func (r *round) attempt(tx *Tx) (err error) {
	defer r.endFreeze()
	began, waited := time.Now(), time.Duration(0)
	r.countAttempt(began)
	defer func() {
		took := time.Since(began) - waited
		r.attemptTime = max(r.attemptTime, took)
		r.noteWait(kvpb.Wait_CAUSE_CLAIM, waited)
		if err != nil && isConflict(err) {
			r.noteWait(kvpb.Wait_CAUSE_CONFLICT, took)
		}
	}()
	tx.setDeadline(r.jobs)
	tx.prefetch(r.jobs)
	if err := r.runJobs(tx); err != nil {
		return err
	}
	if tx.Extended() {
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
	for _, j := range r.jobs {
		j.Waits.Add(response.GetWaited())
	}
	if err == nil || !hadNoEffect(err) {
		r.chargeCommit()
	}
	if err != nil {
		if len(tx.accepted.writes) == 0 {
			return asRefusal(err)
		}
		return err
	}
	if tx.large.on {
		r.refund(time.Since(began)) // the workers that poll a queue should outlast the move of its backlog
	}
	r.runner.Commits.Add(1)
	tx.fillCache(c.versionsIn(response))
	return nil
}

// commitRequest builds the commit of an attempt. A conditional put is cheaper than a Txn, but costs an extra read
// after a conflict. So a put is tried only if a conflict seems unlikely:
//   - The round has a single job.
//   - tx.unconfirmed is set. This normally means that the job was expected to write, and has not conflicted yet.
func (r *round) commitRequest(tx *Tx) commit {
	if tx.unconfirmed && len(r.jobs) == 1 && !tx.wide {
		if c, ok := tx.commitAsPut(); ok {
			return c
		}
	}
	return tx.commitRequest()
}

// removeJobsOfShard handles a commit that one shard has refused. It takes the jobs that use that shard out of the
// round, and parks or fails them. If it returns true, the caller must run the remaining jobs again.
//
// The method acts in two cases:
//   - The shard has no leader.
//   - Some jobs do not use the shard, and there is time to retry them.
//
// It ignores an error that is not a refusal, because the commit may then have taken effect (X20).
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
	if len(affected) == 0 || (leaderlessShard(err) == 0 && (len(others) == 0 || tx.late())) {
		return false
	}
	for _, j := range affected {
		r.parkOrFail(j, err)
	}
	r.jobs = others
	return true
}

// postponeAllBut moves every job to the next round, except those for which affected() returns true. The moved jobs
// can safely run again, because this round has committed nothing (X20). If no job is affected, the method changes
// nothing and returns false.
func (r *round) postponeAllBut(affected func(*Job) bool) bool {
	if !slices.ContainsFunc(r.jobs, affected) {
		return false
	}
	r.postponed = slices.Concat(slices.DeleteFunc(slices.Clone(r.jobs), affected), r.postponed)
	r.jobs = slices.DeleteFunc(r.jobs, func(j *Job) bool { return !affected(j) })
	return true
}

// runJobs runs the round's jobs in order. Afterwards r.jobs holds only those that have succeeded. A job that fails
// gets its error, or is parked. runJobs stops early if the round's time is over, or if the next job cannot share the
// commit. The rest then move to the next round.
//
// If runJobs itself returns an error, the attempt must not be committed. r.jobs then holds all jobs that must run
// again.
func (r *round) runJobs(tx *Tx) error {
	began, rest := time.Now(), r.jobs
	// "last" is the job that ran just before the current one. It is nil after a failure, because a failed job belongs
	// to its caller again, and the round must not touch it.
	var last *Job
	waits := tx.waits
	inTime := func() bool { return time.Since(began)-min(tx.waited, maxUncountedWait) < runTime(len(r.jobs)) }
	r.jobs = r.jobs[:0]
	for all := len(rest); len(rest) > 0 && (len(rest) == all || inTime()); rest = rest[1:] {
		j := rest[0]
		if r.parkBehindEarlierJob(j) {
			continue
		}
		if len(r.jobs) > 0 && (j.alone || r.jobs[0].alone || (r.jobs[0].uncontested && !j.uncontested)) {
			break
		}
		if last != nil && tx.waits > waits && !j.alone {
			predictionBegan := time.Now()
			tx.predict(last, rest)
			// Move the start time forward, so that the time spent in tx.predict does not count toward the round's
			// time limit.
			began = began.Add(time.Since(predictionBegan))
		}
		waits, last = tx.waits, nil
		tx.limit = limitAfter(len(r.jobs))
		runBegan, waitedBefore := time.Now(), tx.waited
		err := tx.run(j)
		r.computeTime = max(r.computeTime, time.Since(runBegan)-(tx.waited-waitedBefore))
		j.alone = j.alone || tx.commitCost.costly() || tx.Extended()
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
			break // Postpone the job. It may fit within the size limits as the first job of the next round.
		}
		if errors.As(err, new(neverFits)) && all > 1 && !j.alone {
			// Retry the job in a round of its own. It may fit into memory without the records that were read for the
			// other jobs.
			j.alone = true
			tx.rollBack()
			break
		}
		err = tx.validateFailure(err)
		if isConflict(err) || errors.Is(err, errLate) || (tx.late() && hadNoEffect(err)) || r.failedForOthers(tx, err) {
			r.jobs = append(r.jobs, rest...)
			return err
		}
		tx.rollBack()
		tx.job = nil // Drop the reference, because the job must not be touched once parkOrFail has finished it.
		r.parkOrFail(j, err)
	}
	r.postponed = slices.Concat(rest, r.postponed)
	return nil
}

// failedForOthers reports whether the current job got err only because an earlier job's shard has no leader. That can
// happen because the round validates the reads of all jobs so far before it reports a job's error.
func (r *round) failedForOthers(tx *Tx, err error) bool {
	shard := leaderlessShard(err)
	return shard != 0 && !tx.readFailed && slices.ContainsFunc(r.jobs, func(j *Job) bool { return j.keyIn(shard, r.runner.config.ShardOf) != nil })
}
