package optimistic

import (
	"bytes"
	"time"
)

// A round backs off if it keeps conflicting although it holds a claim (X32). Claimed keys can still change: a flush
// may remove them, or a router may have missed the claim. More attempts would only block the round's queue and the writers
// that wait for the claim. In a one-shard namespace, this could block all other clients.
//
// To back off, the round releases its claim and ends. Its jobs fall into two groups:
//
//   - A contested job has read a key that keeps changing. It is parked for about as long as the failed attempts took
//     (parked.go).
//   - The other jobs run in the next round. No new job shares their commit, because a new job could cause conflicts
//     too.
//
// The failed attempts wrote nothing, so no job takes effect twice or out of order.

// contention finds out which jobs make a round conflict again and again. These are the jobs that read keys which
// other writers keep changing. A failed commit does not say which key has changed. So contention compares the key
// versions that consecutive attempts have read.
type contention struct {
	// versions holds the versions of the keys that the jobs read in the round's previous attempt to commit.
	versions map[string]uint64
	// keys holds the keys whose version has changed between two attempts.
	keys map[string]bool
	// jobs holds the jobs that cause the conflicts. Each has read a key whose version changed between two attempts.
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

// noteRead is called when a job reads a key. If the key has changed between two attempts of the round, the job is
// marked as a cause of conflicts.
func (c *contention) noteRead(j *Job, key []byte) {
	if c.keys[string(key)] {
		c.jobs[j], j.ChangedKey = true, bytes.Clone(key)
	}
}

// backOff ends a round that has had too many conflicts. c is the last conflict. The jobs that caused the conflicts
// are parked, or fail if they have no time left. The other jobs move to the next round.
//
// The round blames the jobs that have read a key which keeps changing. It may find none, for example if the conflicts
// came from locks. It then blames every job that uses the partition hash c.hash.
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
			r.runner.finishQueued(j, r.errContested(j))
		case !r.parkBehindEarlierJob(j):
			r.parked = append(r.parked, parkedJob{job: j, pause: min(left, time.Duration(conflicts)*r.attemptTime)})
		}
	}
	r.jobs = nil
}

// errContested names the probable cause of a job's conflicts. A failed commit does not say which key has changed, or how.
func (r *round) errContested(j *Job) error {
	switch {
	case r.freeze.expired:
		return busy("the command's keys expired or changed before its commit in each of %d attempts; nothing was written: try again", j.conflicts)
	case j.Evictable:
		return busy("the command's keys were evicted or changed before its commit in each of %d attempts; nothing was written: try again", j.conflicts)
	}
	return busy("other writes changed the command's keys in each of %d attempts; nothing was written: try again", j.conflicts)
}
