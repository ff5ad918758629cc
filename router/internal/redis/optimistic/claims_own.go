package optimistic

import (
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/shard/partition"
)

// ownClaim is the claim that one round announces for itself.
type ownClaim struct {
	runner *Runner
	// id is empty until the round has begun a claim.
	id string
	// hashes is the set of hashes that the claim covers.
	hashes map[partition.Hash]bool
	// first is the hash that comes first in every announcement. It never changes, because routers of release 0.2 read
	// only the first hash.
	first partition.Hash
	// keys is the set of fingerprints that the claim covers. It is nil until a conflict makes the round claim keys.
	keys map[Fingerprint]bool
	// stopRefreshing stops the goroutine that keeps announcing the claim. Once the function has returned, that
	// goroutine sends no more announcements. The field is nil until the first call of ownClaim.renew.
	stopRefreshing func()
}

// waitBeforeReading makes a new round wait if another round has claimed one of its hashes. Anything that the new
// round read now would be stale by the time it may commit. The new round announces a claim of its own, and waits for
// the earlier claims. It then calls withWaiting to add the jobs that have arrived meanwhile, and returns all jobs.
//
// The next round of the competing queue finds this claim and does the same. So two queues that keep using the same
// keys alternate without conflicts, and the claims stop as soon as one queue pauses.
func (c *ownClaim) waitBeforeReading(jobs []*Job, withWaiting func([]*Job) []*Job) []*Job {
	if !c.runner.claims.coverAny(jobs) {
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

// addKeys extends the claim to the keys that an attempt has read. It returns true if the claim already listed keys,
// but lacked some that the attempt has read.
func (c *ownClaim) addKeys(tx *Tx) (wasIncomplete bool) {
	if c.keys == nil {
		c.keys = map[Fingerprint]bool{}
	}
	before := len(c.keys)
	for _, key := range tx.readsOutside(c.keys) {
		if tx.wide || len(c.keys) < maxClaimKeys {
			c.keys[key] = true
		}
	}
	return before > 0 && len(c.keys) > before
}

// readsOutside returns the fingerprints that a claim lacks to cover all reads of the attempt. The commit of a wide
// job (one with very many keys) compares key ranges, so its claim must cover the whole namespace.
func (tx *Tx) readsOutside(claimed map[Fingerprint]bool) (missing []Fingerprint) {
	isClaimed := func(f Fingerprint) bool { return claimed[f] }
	if tx.wide {
		return slices.DeleteFunc([]Fingerprint{fingerprint(tx.pages.prefix)}, isClaimed)
	}
	for _, e := range tx.entries {
		if !e.blind && !slices.ContainsFunc(fingerprintsOver(e.key), isClaimed) {
			missing = append(missing, fingerprint(e.key))
		}
	}
	return missing
}

// renew is called after a conflict. It claims the hash of that conflict and the hashes of the jobs, until the round
// ends (X18). The argument attemptTime is only a first estimate of how long the claim is needed, because the conflict
// may have cut the last attempt short.
func (c *ownClaim) renew(contested partition.Hash, jobs []*Job, attemptTime time.Duration) {
	if c.id == "" {
		c.begin(contested)
	}
	c.add(jobs)
	c.hashes[contested] = true
	if c.stopRefreshing != nil {
		c.stopRefreshing()
	}
	claim := c.announce(2 * attemptTime)
	stop := make(chan struct{})
	c.stopRefreshing = func() { stop <- struct{}{} }
	go c.runner.refresh(claim, stop)
}

// refresh keeps announcing a claim before it expires, until the stop channel is signalled. The announced duration
// grows with the claim's age, so a long run needs few announcements. The duration is capped, so the claim of a
// crashed router soon expires.
func (r *Runner) refresh(c Claim, stop <-chan struct{}) {
	began, least := time.Now(), c.For
	for {
		select {
		case <-stop:
			return
		case <-time.After(c.For / refreshShare):
			c.For = min(max(least, time.Since(began)), r.config.RetryTime/longestClaimShare)
			r.config.Announce(c)
		}
	}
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

// announce sends the claim to all routers, and returns the announcement. The claim lasts for the minimum duration
// plus the given extra time, up to the maximum duration of an announcement.
func (c *ownClaim) announce(extra time.Duration) Claim {
	config := &c.runner.config
	hashes := slices.AppendSeq([]partition.Hash{c.first}, maps.Keys(c.hashes))
	lasts := min(config.RetryTime/claimShare+extra, config.RetryTime/longestClaimShare)
	claim := Claim{Hashes: hashes, Keys: slices.Collect(maps.Keys(c.keys)), ID: c.id, For: lasts}
	config.Announce(claim)
	return claim
}

// awaitAll waits until the earlier claims on this claim's hashes have ended, or until the deadline.
func (c *ownClaim) awaitAll(deadline time.Time) {
	awaitAll(c.runner.claims.earlierThan(c.id, slices.Collect(maps.Keys(c.hashes))...), deadline)
}

// end tells all routers that the claim is over, if the round has announced one.
func (c *ownClaim) end() {
	if c.stopRefreshing != nil {
		c.stopRefreshing()
	}
	if c.id != "" {
		c.runner.config.Announce(Claim{Hashes: []partition.Hash{c.first}, ID: c.id})
	}
}

// awaitClaims waits for the earlier claims on everything that the round writes. If a claim lasts too long, it returns
// the hash that is still claimed, and false. The round holds no lock while it waits, and the deadlines of its jobs
// are extended by the wait.
func (r *round) awaitClaims(tx *Tx) (claimed partition.Hash, ok bool) {
	if !r.runner.HasClaims() || len(r.jobs) == 0 {
		return 0, true
	}
	all, began, deadline := r.runner.claims, time.Now(), r.waitUntil()
	defer func() {
		r.refund(time.Since(began))
		tx.setDeadline(r.jobs)
	}()
	for _, e := range tx.entries {
		if e.written && !awaitAll(append(all.earlierThan(r.claim.id, e.hash), all.earlierOnKey(r.claim.id, e.key)...), deadline) {
			return e.hash, false
		}
	}
	return 0, true
}

// waitUntil returns the deadline for a wait for other rounds' claims, if the wait begins now.
func (r *round) waitUntil() time.Time {
	now, wait := time.Now(), r.runner.defaultTimeout()/100*claimWaitPercent
	if len(r.jobs) == 1 && r.jobs[0].extended {
		wait *= WideTimes
	}
	for _, j := range r.jobs {
		wait = min(wait, j.allowed/100*claimWaitPercent, j.latestDeadline().Sub(now)-j.margin)
	}
	return now.Add(wait)
}
