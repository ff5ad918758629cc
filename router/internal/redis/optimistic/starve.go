package optimistic

import "time"

// A round that loses even with a claim gives way (X32). The writes that defeat it ignore claims, as those
// of gRPC and HTTP do, so more attempts in a row would only hold up its queue and all who respect its
// claim. In a namespace of one shard, which is one hash, that would be every other client.
//
// The round therefore ends, and its claim with it. Its contested jobs pause outside the queue for as long
// as their attempts took, and the later jobs of their clients wait with them (aside.go). All other jobs go
// on in the next round, which no further job joins, because that one could be contested too. No attempt has
// had an effect, so no job takes effect twice or out of its order.

// contest finds the jobs of a round that cause its conflicts. A failed commit names only a hash, so the
// contest compares the reads of consecutive attempts.
type contest struct {
	versions map[string]uint64 // that the previous attempt has read
	keys     map[string]bool   // that have changed between two attempts
	jobs     map[*Job]bool     // that have read such a key since
}

// compareReads follows an attempt that has ended in a conflict.
func (c *contest) compareReads(tx *Tx) {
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

// noteRead precedes each read of a key by a job.
func (c *contest) noteRead(j *Job, key []byte) {
	if c.keys[string(key)] {
		c.jobs[j] = true
	}
}

// giveWay takes all jobs out of a round that has had so many conflicts, of which c was the last. If the
// contest has found no job, as after conflicts with locks, all that use the hash count as contested.
func (r *round) giveWay(contest *contest, c *conflict, conflicts int) {
	usesHash := func(j *Job) bool { return j.usesHash(c.hash) }
	for _, j := range r.jobs {
		j.spared = true
	}
	if !r.postponeAllBut(func(j *Job) bool { return contest.jobs[j] && usesHash(j) }) {
		r.postponeAllBut(usesHash)
	}
	for _, j := range r.jobs {
		j.spared = false
		j.conflicts += conflicts
		if j.retryUntil.IsZero() {
			j.retryUntil = r.deadline
		}
		switch left := min(time.Until(j.retryUntil), time.Until(j.asideUntil())); {
		case left <= 0:
			r.runner.finishQueued(j, busy("other writes changed the command's keys in each of %d attempts; nothing was written: try again", j.conflicts))
		case !r.follows(j):
			r.asides = append(r.asides, aside{job: j, pause: min(left, time.Duration(conflicts)*r.attemptTime)})
		}
	}
	r.jobs = nil
}
