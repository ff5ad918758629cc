package optimistic

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// ownClaim manages the claim of one round on this router: it announces the claim to all routers, renews it and ends
// it.
type ownClaim struct {
	runner *Runner
	// id is empty until the round has begun a claim.
	id     string
	hashes map[partition.Hash]bool
	// first is the partition hash that is listed first whenever the claim is sent to the routers. The message that
	// ends the claim names only this one.
	first partition.Hash
	// awaited has the hashes of a round that only reads. It waits for earlier claims on them, but claims none.
	awaited []partition.Hash
	claimed claimedKeys
	// A goroutine keeps the claim alive by announcing it repeatedly. stopRefreshing stops that goroutine, and waits
	// for any announcement in progress. It is nil until the first call of ownClaim.renew.
	stopRefreshing func()
}

// claimedKeys is what a round holds back from all users. It has only keys that the round's users may access.
type claimedKeys struct {
	// keys is nil until a conflict makes the round claim keys.
	keys map[Fingerprint]bool
	// ranges are those that the commit compares, as in a freeze. They belong to one user and one namespace.
	ranges       []keyspace.Range
	user, prefix string
}

func (c claimedKeys) hasRange(keys keyspace.Range) bool {
	return slices.ContainsFunc(c.ranges, func(r keyspace.Range) bool { return r.Covers(keys) })
}

// waitBeforeReading delays a new round while another round has a claim on one of its partition hashes. Reading now
// would be pointless, because the other round's commit could make the reads stale.
//
// The new round announces its own claim before it waits. So two queues that keep using the same keys take turns,
// without conflicts.
//
// The result is "jobs" plus the jobs that were queued during the wait, which withWaiting() appends.
func (c *ownClaim) waitBeforeReading(jobs []*Job, withWaiting func([]*Job) []*Job) []*Job {
	if !c.runner.claims.coverAny(jobs) {
		return jobs
	}
	wait := c.runner.config.RetryTime / claimShare
	deadline := time.Now().Add(wait)
	c.begin(hashOfUser(jobs[0].User, jobs[0].hashes[0]))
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

// growClaim is called after a conflict. It adds the keys and ranges that the failed attempt has read to the claim.
//
// wasIncomplete is true if the claim already covered some keys, and has now grown. An unclaimed key may then have
// caused the conflict, so the caller allows more attempts.
func (r *round) growClaim(tx *Tx) (wasIncomplete bool) {
	c, first := &r.claim.claimed, r.jobs[0]
	if c.keys == nil {
		*c, first.claimed = first.claimed, claimedKeys{}
	}
	if c.keys == nil {
		c.keys = map[Fingerprint]bool{}
	}
	keysBefore, rangesBefore := len(c.keys), c.ranges
	if tx.comparesRanges() {
		r.keepOneUser()
		if c.user != first.User {
			c.ranges = nil
		}
		rights := rightsOf(first)
		ranges := slices.Concat(c.ranges, tx.scannedRanges(rights))
		if tx.wide { // Its keys may be too many for fingerprints.
			for key := range tx.reads {
				ranges = append(ranges, rangeOfKey([]byte(key)))
			}
		}
		prefix, _, _ := keyspace.CutNamespace(first.Keys[0])
		c.ranges, c.user, c.prefix = fitRanges(ranges, rights), first.User, string(prefix)
	}
	for _, key := range tx.readsOutside(*c) {
		if len(c.keys) < maxClaimKeys {
			c.keys[key] = true
		}
	}
	grown := len(c.keys) > keysBefore || !slices.EqualFunc(rangesBefore, c.ranges, keyspace.Range.Covers)
	return grown && keysBefore+len(rangesBefore) > 0
}

// keepOneUser postpones the jobs of all users but the first. Ranges and freezes have one user, whose share of time they
// use and whose permissions bound them.
func (r *round) keepOneUser() {
	user := r.jobs[0].User
	r.postponeAllBut(func(j *Job) bool { return j.User == user })
}

func (tx *Tx) comparesRanges() bool { return tx.wide || !tx.listed.isEmpty() }

// readsOutside returns the fingerprints of the keys that the attempt has read but not claimed.
func (tx *Tx) readsOutside(claimed claimedKeys) (missing []Fingerprint) {
	for _, e := range tx.entries {
		if e.blind || slices.ContainsFunc(claimed.ranges, func(r keyspace.Range) bool { return r.Contains(e.key) }) {
			continue
		}
		if key := fingerprint(e.key); !claimed.keys[key] {
			missing = append(missing, key)
		}
	}
	return missing
}

// renew starts or extends the round's claim after a conflict (X18). The claim covers the jobs' partition hashes, and
// the hash on which the conflict occurred ("contested"). A round that has not written claims only keys, because
// a hash stands for other keys too. Its claim has a random hash, since routers expect one.
//
// The claim's duration is based on attemptTime, the length of the round's longest attempt so far. The next attempt
// could take longer and outlast the claim. So a goroutine keeps extending the claim until the round ends.
func (c *ownClaim) renew(contested partition.Hash, jobs []*Job, attemptTime time.Duration, writes bool) {
	contested = hashOfUser(jobs[0].User, contested)
	if !writes && c.stopRefreshing == nil {
		c.end() // The round may have claimed its hashes before it read.
		c.begin(partition.Hash(rand.Uint32()))
	}
	if c.id == "" {
		c.begin(contested)
	}
	if writes {
		c.add(jobs)
		c.hashes[contested] = true
	} else {
		c.awaited = append(c.awaited[:0], contested)
		for _, j := range jobs {
			for _, hash := range j.hashes {
				c.awaited = append(c.awaited, hashOfUser(j.User, hash))
			}
		}
	}
	if c.stopRefreshing != nil {
		c.stopRefreshing()
	}
	claim := c.announce(2 * attemptTime)
	stop := make(chan struct{})
	c.stopRefreshing = func() { stop <- struct{}{} }
	go c.runner.refresh(claim, stop)
}

// refresh keeps a claim alive by announcing it repeatedly, until the stop channel is signalled. The announced
// duration grows with the claim's age, so a slow round needs few announcements. The duration is capped, so the claim
// of a crashed router soon expires.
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
				c.hashes[hashOfUser(j.User, hash)] = true
			}
		}
	}
}

// announce sends the claim to all routers, and returns the Claim that it has sent. The claim's normal lifetime is a
// fraction of Config.RetryTime. "extra" extends that lifetime, but the total is capped.
func (c *ownClaim) announce(extra time.Duration) Claim {
	config := &c.runner.config
	hashes := slices.AppendSeq([]partition.Hash{c.first}, maps.Keys(c.hashes))
	lasts := min(config.RetryTime/claimShare+extra, config.RetryTime/longestClaimShare)
	claim := Claim{Hashes: hashes, Keys: slices.Collect(maps.Keys(c.claimed.keys)), ID: c.id, For: lasts}
	if len(c.claimed.ranges) > 0 {
		claim.Scope, claim.Prefix = command.NewFreezeScope(c.claimed.user, c.claimed.ranges), c.claimed.prefix
	}
	config.Announce(claim)
	return claim
}

// awaitAll waits for the claims that are ahead of this one: those that have a lower ID and cover one of the same
// partition hashes. It returns when they have ended, or at the deadline.
func (c *ownClaim) awaitAll(deadline time.Time) {
	awaitAll(c.runner.claims.earlierThan(c.id, slices.AppendSeq(slices.Clone(c.awaited), maps.Keys(c.hashes))...), deadline)
}

// awaitWrittenKeys waits for the earlier claims on the keys that the failed attempt has written. Those of other users
// share no hash with this claim, and their commits would probably defeat the next attempt.
func (c *ownClaim) awaitWrittenKeys(tx *Tx, deadline time.Time) {
	for _, e := range tx.entries {
		if e.written && !awaitAll(c.runner.claims.earlierOnKey(c.id, e.key), deadline) {
			return
		}
	}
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

// awaitClaims waits for the claims that block this round's writes. A claim blocks a write if it covers the key, or the
// key's partition hash for the round's user. If the round has a claim too, it waits only for claims with lower IDs.
//
// After a timeout, ok is false, and "claimed" is the hash of the blocked key. The time spent waiting is added to the
// jobs' deadlines. No lock is held during the wait.
func (r *round) awaitClaims(tx *Tx) (claimed partition.Hash, ok bool) {
	if !r.runner.HasClaims() || len(r.jobs) == 0 {
		return 0, true
	}
	began := time.Now()
	defer func() {
		r.refund(time.Since(began))
		tx.setDeadline(r.jobs)
	}()
	for _, e := range tx.entries {
		if !e.written {
			continue
		}
		ends := r.claimsBefore(tx, e)
		if len(ends) == 0 {
			continue
		}
		r.endFreeze() // The earlier round may be waiting for it.
		if !awaitAll(ends, time.Now().Add(min(r.runner.config.RetryTime/drainShare, time.Until(r.waitUntil())))) {
			ends = r.claimsBefore(tx, e) // A claim that goes before these may have been on its way.
		}
		// The claims' rounds run one after the other, so the wait goes on for as long as they make progress.
		for !awaitAll(ends, r.waitUntil()) {
			before := len(ends)
			ends = slices.DeleteFunc(ends, hasEnded)
			if len(ends) == before {
				return e.hash, false
			}
		}
	}
	return 0, true
}

func (r *round) claimsBefore(tx *Tx, e entry) []chan struct{} {
	all := r.runner.claims
	return append(all.earlierThan(r.claim.id, hashOfUser(tx.user, e.hash)), all.earlierOnKey(r.claim.id, e.key)...)
}

func hasEnded(claim chan struct{}) bool {
	select {
	case <-claim:
		return true
	default:
		return false
	}
}

// waitUntil returns the time at which the round must stop waiting for other rounds' claims, if it starts waiting now.
func (r *round) waitUntil() time.Time {
	now, wait := time.Now(), r.runner.defaultTimeout()/100*claimWaitPercent
	if len(r.jobs) == 1 && r.jobs[0].Extended {
		wait *= WideTimes
	}
	for _, j := range r.jobs {
		wait = min(wait, j.allowed/100*claimWaitPercent, j.latestDeadline().Sub(now)-j.margin)
	}
	return now.Add(wait)
}
