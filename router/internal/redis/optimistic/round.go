package optimistic

import (
	"errors"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// runTime is how long so many jobs may take.
func runTime(jobs int) time.Duration { return maxRunTime + time.Duration(jobs)*runTimePerJob }

// round is a group of jobs that commit together. No job joins after the first read, so every
// read lies within the call of every job.
type round struct {
	runner    *Runner
	jobs      []*Job
	postponed []*Job    // to the next round
	deadline  time.Time // of retries
	// The jobs that wait for a shard or pause, and those that must wait for them; see aside.go.
	asides    []aside
	followers []*Job

	claim       ownClaim
	attemptTime time.Duration // of the longest attempt, without its wait for claims
}

// run finishes, postpones or sets aside every job.
func (r *round) run() {
	r.deadline = time.Now().Add(r.runner.config.RetryTime)
	err := r.commit()
	for _, j := range r.jobs {
		r.runner.finishQueued(j, err)
	}
}

// commit repeats attempts until one has no conflict, or the round gives way.
func (r *round) commit() (err error) {
	tx := newTx(r.runner)
	defer tx.close()
	tx.unconfirmed = slices.ContainsFunc(r.jobs, func(j *Job) bool { return j.Writes })
	for conflicts := 0; ; {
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
		if conflicts == giveWayAfter {
			r.giveWay(&tx.contest, c, conflicts)
			return nil
		}
		if conflicts >= claimAfter && len(r.jobs) > 1 {
			tx.contest.compareReads(tx)
		}
		tx.restart(c)
		if conflicts >= claimAfter || r.attemptTime > r.runner.config.RetryTime/slowAttemptShare {
			r.claim.renew(c.hash, r.jobs, r.attemptTime)
		}
	}
}

// attempt runs the jobs and tries to commit.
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
			return withoutEffect(err)
		}
		return err
	}
	r.runner.Commits.Add(1)
	tx.fillCache(c.versionsIn(response))
	return nil
}

// commitRequest prefers a put where a conflict is unlikely: in the first attempt of a job that was
// expected to write, and whose key is too cold for others to have joined its round.
func (r *round) commitRequest(tx *Tx) commit {
	if tx.unconfirmed && len(r.jobs) == 1 && !tx.wide {
		if c, ok := tx.commitAsPut(); ok {
			return c
		}
	}
	return tx.commitRequest()
}

// removeJobsOfShard takes the jobs out of the round that use the shard which refused the commit. The
// others run again. After any error but a refusal none may: the commit may be in effect (X20).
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
	if len(affected) == 0 || leaderless(err) == 0 && (len(others) == 0 || tx.late()) {
		return false
	}
	for _, j := range affected {
		r.setAsideOrFail(j, err)
	}
	r.jobs = others
	return true
}

// postponeAllBut keeps the jobs for which the round gives up. No attempt has had an effect, so the others
// go on in the next round (X20). If no job is affected, it keeps all and returns false.
func (r *round) postponeAllBut(affected func(*Job) bool) bool {
	if !slices.ContainsFunc(r.jobs, affected) {
		return false
	}
	r.postponed = slices.Concat(slices.DeleteFunc(slices.Clone(r.jobs), affected), r.postponed)
	r.jobs = slices.DeleteFunc(r.jobs, func(j *Job) bool { return !affected(j) })
	return true
}

// runJobs runs the jobs in order, and keeps those that the commit decides. After an error they must run again.
func (r *round) runJobs(tx *Tx) error {
	began, rest := time.Now(), r.jobs
	var last *Job // nil unless it has succeeded: a failed job is finished, and its caller's again
	waits := tx.waits
	inTime := func() bool { return time.Since(began)-min(tx.waited, maxUncountedWait) < runTime(len(r.jobs)) }
	r.jobs = r.jobs[:0]
	for all := len(rest); len(rest) > 0 && (len(rest) == all || inTime()); rest = rest[1:] {
		j := rest[0]
		if r.follows(j) {
			continue
		}
		if len(r.jobs) > 0 && (j.alone || r.jobs[0].alone || r.jobs[0].spared && !j.spared) {
			break
		}
		if tx.waits > waits && !j.alone {
			began = began.Add(tx.lookAhead(last, rest))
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
		if lacksRoom(err) && len(r.jobs) > 0 {
			tx.rollBack()
			break // it may fit as the first
		}
		if errors.As(err, new(neverFits)) && all > 1 && !j.alone {
			j.alone = true // without the reads of the others
			tx.rollBack()
			break
		}
		err = tx.validateFailure(err)
		if isConflict(err) || errors.Is(err, errLate) || tx.late() && hadNoEffect(err) || r.failedForOthers(tx, err) {
			r.jobs = append(r.jobs, rest...)
			return err
		}
		tx.rollBack()
		tx.job = nil // it is its caller's again
		r.setAsideOrFail(j, err)
	}
	r.postponed = slices.Concat(rest, r.postponed)
	return nil
}

// failedForOthers reports whether the reads of the current job could not be validated, because a shard
// that an earlier job uses has no leader.
func (r *round) failedForOthers(tx *Tx, err error) bool {
	shard := leaderless(err)
	return shard != 0 && !tx.readFailed && slices.ContainsFunc(r.jobs, func(j *Job) bool { return j.keyIn(shard, r.runner.config.ShardOf) != nil })
}
