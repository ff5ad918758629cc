package optimistic

import (
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/shard/partition"
)

// Starving reports whether Yield can block. It costs one atomic load.
func (r *Runner) Starving() bool { return r.claims.count.Load() > 0 }

// Yield is called before a plain write of key. It reports whether it has waited.
func (r *Runner) Yield(key []byte) bool {
	ahead := r.claims.before("", partition.Of(key))
	awaitAll(ahead, time.Now().Add(r.config.RetryTime/yieldShare))
	return len(ahead) > 0
}

func awaitAll(ends []chan struct{}, deadline time.Time) bool {
	for _, ended := range ends {
		select {
		case <-ended:
		case <-time.After(time.Until(deadline)):
			return false
		}
	}
	return true
}

// ownClaim is the claim of a round, if it has made one.
type ownClaim struct {
	runner *Runner
	id     string // empty before the first claim
	hashes map[partition.Hash]bool
	// first leads the list of hashes and never changes, because routers of release 0.2 read no other.
	first partition.Hash
}

// queueUp is called before a round reads. If a hash of its jobs is claimed, it claims them all and waits
// for the earlier claims. Then it lets further jobs join, and returns all.
//
// What the jobs read meanwhile would be outdated by the time that they may commit. The next round of the
// other side then finds this claim. So rounds that keep using the same keys alternate without
// conflicts, and claims end as soon as one side pauses.
func (c *ownClaim) queueUp(jobs []*Job, withWaiting func([]*Job) []*Job) []*Job {
	if !c.runner.claims.cover(jobs) {
		return jobs
	}
	wait := c.runner.config.RetryTime / claimShare
	deadline := time.Now().Add(wait)
	c.begin(jobs[0].hashes[0])
	c.add(jobs)
	c.announce(wait)
	c.awaitAll(deadline)

	claimed := len(c.hashes)
	jobs = withWaiting(jobs)
	c.add(jobs)
	if len(c.hashes) > claimed {
		c.announce(wait)
		c.awaitAll(deadline)
	}
	return jobs
}

// renew starts or renews the claim after a conflict on a hash (X18).
func (c *ownClaim) renew(contested partition.Hash, jobs []*Job, attemptTime time.Duration) {
	if c.id == "" {
		c.begin(contested)
	}
	c.add(jobs)
	c.hashes[contested] = true
	c.announce(2 * attemptTime)
}

func (c *ownClaim) begin(first partition.Hash) {
	c.id = c.runner.claims.newID()
	c.hashes = map[partition.Hash]bool{first: true}
	c.first = first
}

// add extends the claim to the hashes that the jobs declare.
func (c *ownClaim) add(jobs []*Job) {
	for _, j := range jobs {
		for _, hash := range j.hashes {
			if len(c.hashes) < maxClaimHashes {
				c.hashes[hash] = true
			}
		}
	}
}

func (c *ownClaim) announce(extra time.Duration) {
	config := &c.runner.config
	hashes := slices.AppendSeq([]partition.Hash{c.first}, maps.Keys(c.hashes))
	config.Announce(Claim{Hashes: hashes, ID: c.id, For: config.RetryTime/claimShare + extra})
}

// awaitAll waits for the claims that go before this one on any of its hashes.
func (c *ownClaim) awaitAll(deadline time.Time) {
	awaitAll(c.runner.claims.before(c.id, slices.Collect(maps.Keys(c.hashes))...), deadline)
}

func (c *ownClaim) end() {
	if c.id != "" {
		c.runner.config.Announce(Claim{Hashes: []partition.Hash{c.first}, ID: c.id})
	}
}

// awaitClaims reports whether the round may write before its deadline, and otherwise which hash stayed
// claimed. It holds no lock meanwhile.
func (r *round) awaitClaims(tx *Tx) (claimed partition.Hash, ok bool) {
	if !r.runner.Starving() {
		return 0, true
	}
	deadline := r.deadline
	if tx.lastStart.Before(deadline) {
		deadline = tx.lastStart
	}
	for _, e := range tx.entries {
		if e.written && !awaitAll(r.runner.claims.before(r.claim.id, e.hash), deadline) {
			return e.hash, false
		}
	}
	return 0, true
}
