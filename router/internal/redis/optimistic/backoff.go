package optimistic

import "time"

// A round backs off if it keeps conflicting even under a claim (X32). Its keys then change in ways that no claim
// stops: they expire, or a router that has not heard of the claim writes them. Further attempts would only block the
// round's queue and all writers that respect its claim. In a one-shard namespace, that could be every other client.
//
// The round therefore ends, and releases its claim. The jobs that read the changing keys are called contested. They
// are parked for as long as their attempts took (parked.go). All other jobs continue in the next round. They share
// that commit with no new job, because a new job could be contested too. No attempt has had an effect, so no job
// takes effect twice or out of order.

// contention finds the jobs of a round that cause its conflicts. A failed commit names only a partition hash, and not
// the key that changed. The changed keys are found by comparing the versions that consecutive attempts have read.
type contention struct {
	// versions holds the version of each key that the previous attempt has read and used.
	versions map[string]uint64
	// keys holds the keys whose version has changed between two attempts.
	keys map[string]bool
	// jobs holds the jobs that have read a key after that key was found to change between attempts.
	jobs map[*Job]bool
}

// compareReads records which keys have changed since the previous attempt. It is called after an attempt has ended in a
// conflict.
func (c *contention) compareReads(tx *Tx) {
	if c.keys == nil {
		c.keys, c.jobs = map[string]bool{}, map[*Job]bool{}
	}
	versions := make(map[string]uint64, len(tx.reads))
	for key, r := range tx.reads {
		if !tx.compares(key) {
			continue
		}
		versions[key] = r.GetVersion()
		if before, wasRead := c.versions[key]; wasRead && before != r.GetVersion() {
			c.keys[key] = true
		}
	}
	c.versions = versions
}

// noteRead records a job as a cause of conflicts if the key that the job reads has changed between two attempts.
func (c *contention) noteRead(j *Job, key []byte) {
	if c.keys[string(key)] {
		c.jobs[j] = true
	}
}

// backOff removes all jobs from a round that has had too many conflicts. The argument c is the last conflict. A job
// is contested if it reads a key that keeps changing. Contested jobs are parked, or fail if their time for retries is
// over. The other jobs move to the next round. If no job is known to be contested, as after conflicts with locks, all
// jobs that use c.hash count as contested.
func (r *round) backOff(contention *contention, c *conflict, conflicts int) {
	usesHash := func(j *Job) bool { return j.usesHash(c.hash) }
	for _, j := range r.jobs {
		j.uncontested = true
	}
	if !r.postponeAllBut(func(j *Job) bool { return contention.jobs[j] && usesHash(j) }) {
		r.postponeAllBut(usesHash)
	}
	for _, j := range r.jobs {
		j.uncontested = false
		j.conflicts += conflicts
		if j.retryUntil.IsZero() {
			j.retryUntil = r.deadline
		}
		switch left := min(time.Until(j.retryUntil), time.Until(j.parkedUntil())); {
		case left <= 0:
			r.runner.finishQueued(j, busy("other writes changed the command's keys in each of %d attempts; nothing was written: try again", j.conflicts))
		case !r.parkBehindEarlierJob(j):
			r.parked = append(r.parked, parkedJob{job: j, pause: min(left, time.Duration(conflicts)*r.attemptTime)})
		}
	}
	r.jobs = nil
}
