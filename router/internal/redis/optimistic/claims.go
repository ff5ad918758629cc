package optimistic

import (
	"crypto/rand"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/shard/partition"
)

const (
	// ticketMark begins the ID of a claim. It sorts these IDs after those of release 0.2, which are purely random.
	ticketMark = "~"
	// ticketDigits is the number of hexadecimal digits of the ticket, which follows ticketMark in an ID.
	ticketDigits = 12
)

// Claim asks all routers to delay their Redis writes to some hashes, so that one round can commit (X18).
//
// Without claims, a round with slow scripts or a slow link would lose every conflict. They work like this:
//
//  1. After repeated conflicts, a round announces a claim to all routers.
//  2. Before any round commits, it waits for the earlier claims on the hashes that it writes. Plain writes wait too,
//     but only briefly unless the claim names their key.
//  3. The round refreshes its claim while it runs, and then ends it. If its router crashes, the claim expires.
//
// Claims are ordered by their IDs, and a round waits only for lower ones, so two rounds never wait for each other. Only
// progress depends on claims. Safety does not, because every commit still compares all that it has read.
type Claim struct {
	// Hashes are added to the hashes that the claim already covers. There is at least one.
	Hashes []partition.Hash
	// Keys are the fingerprints of keys that the round has read. Routers send and record them as further hashes. If one
	// equals a real hash, some writes only wait needlessly.
	Keys []partition.Hash
	// ID identifies the claim. Of several claims on one hash, the one with the lowest ID goes first.
	ID string
	// For is how long the claim lasts from now on. Zero ends the claim.
	For time.Duration
}

// fingerprint stands for one key in a claim.
func fingerprint(key []byte) partition.Hash { return partition.Hash(crc32.ChecksumIEEE(key)) }

// allKeysOf stands for all keys of a hash in a claim.
func allKeysOf(hash partition.Hash) partition.Hash { return ^hash }

// claims holds the current claims of all routers, as far as this router has heard of them. It is safe for concurrent
// use.
type claims struct {
	// count is the total number of hashes of all claims. It lets writers skip the lock while there are none.
	count atomic.Int64

	// mu guards the fields below.
	mu     sync.Mutex
	byID   map[string]*heldClaim
	byHash map[partition.Hash][]*heldClaim
	// ticket is the highest ticket that this router has seen or issued.
	ticket uint64
}

// heldClaim is a router's record of a claim that has not ended.
type heldClaim struct {
	id     string
	hashes []partition.Hash
	// ended is closed when the claim ends.
	ended chan struct{}
	// expiry ends the claim unless it is renewed in time.
	expiry *time.Timer
}

// Accept starts, renews or ends a claim that some router has announced. It does not block.
func (r *Runner) Accept(c Claim) {
	all := &r.claims
	all.mu.Lock()
	defer all.mu.Unlock()
	switch held := all.byID[c.ID]; {
	case held != nil && c.For > 0:
		held.expiry.Reset(c.For)
		all.extend(held, c)
	case held != nil:
		all.remove(held)
	case c.For > 0 && len(all.byID) < maxClaims:
		held = &heldClaim{id: c.ID, ended: make(chan struct{})}
		held.expiry = time.AfterFunc(c.For, func() { r.Accept(Claim{ID: held.id}) })
		all.byID[c.ID] = held
		all.ticket = max(all.ticket, ticketOf(c.ID))
		all.extend(held, c)
	}
}

// extend adds the hashes and keys of c to a claim, up to maxClaimed for all claims. The caller holds all.mu.
func (all *claims) extend(held *heldClaim, c Claim) {
	for _, hash := range slices.Concat(c.Hashes, c.Keys) {
		if all.count.Load() < maxClaimed && !slices.Contains(all.byHash[hash], held) {
			all.byHash[hash] = append(all.byHash[hash], held)
			held.hashes = append(held.hashes, hash)
			all.count.Add(1)
		}
	}
}

// remove ends a claim, which wakes the writers that wait for it. The caller holds all.mu.
func (all *claims) remove(held *heldClaim) {
	held.expiry.Stop()
	close(held.ended)
	delete(all.byID, held.id)
	all.count.Add(-int64(len(held.hashes)))
	for _, hash := range held.hashes {
		all.byHash[hash] = slices.DeleteFunc(all.byHash[hash], func(other *heldClaim) bool { return other == held })
		if len(all.byHash[hash]) == 0 {
			delete(all.byHash, hash)
		}
	}
}

// earlierThan returns a channel for each claim on the hashes that goes before the claim with the given ID. The channel
// is closed when that claim ends. With an empty ID it returns all claims on the hashes.
func (all *claims) earlierThan(id string, hashes ...partition.Hash) (ends []chan struct{}) {
	if all.count.Load() == 0 {
		return nil
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, hash := range hashes {
		for _, held := range all.byHash[hash] {
			if (id == "" || held.id < id) && !slices.Contains(ends, held.ended) {
				ends = append(ends, held.ended)
			}
		}
	}
	return ends
}

// coverAny reports whether a claim covers a hash that one of the jobs declares.
func (all *claims) coverAny(jobs []*Job) bool {
	if all.count.Load() == 0 {
		return false
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, j := range jobs {
		for _, hash := range j.hashes {
			if all.byHash[hash] != nil {
				return true
			}
		}
	}
	return false
}

// newID returns an ID that sorts after every claim that this router has seen. Its ticket is a counter and not a time,
// so that a router with a slow clock cannot always go first.
func (all *claims) newID() string {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.ticket++
	return fmt.Sprintf("%s%0*x%s", ticketMark, ticketDigits, all.ticket, rand.Text())
}

// ticketOf returns the ticket in the ID of a claim, or zero if the ID has none.
func ticketOf(id string) uint64 {
	digits, marked := strings.CutPrefix(id, ticketMark)
	if !marked || len(digits) < ticketDigits {
		return 0
	}
	ticket, _ := strconv.ParseUint(digits[:ticketDigits], 16, 64) // An invalid ticket counts as zero.
	return ticket
}

// HasClaims reports whether any router holds a claim. If not, Yield returns at once. It costs one atomic load.
func (r *Runner) HasClaims() bool { return r.claims.count.Load() > 0 }

// Yield delays plain writes of some keys until the current claims on those keys have ended, for at most
// Config.RetryTime. It waits only briefly for a claim on other keys of their hashes.
func (r *Runner) Yield(keys ...[]byte) {
	var hashes, fingerprints []partition.Hash
	for _, key := range keys {
		hash := partition.Of(key)
		hashes = append(hashes, hash)
		fingerprints = append(fingerprints, fingerprint(key), allKeysOf(hash))
	}
	began := time.Now()
	awaitAll(r.claims.earlierThan("", hashes...), began.Add(r.config.RetryTime/yieldShare))
	awaitAll(r.claims.earlierThan("", fingerprints...), began.Add(r.config.RetryTime))
}

// awaitAll waits until all channels are closed, and returns false if the deadline passes first.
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
	// keys is the set of fingerprints that the claim covers.
	keys map[partition.Hash]bool
	// stopRefreshing is nil until the first call of renew. When it returns, no refresh is in progress or will follow.
	stopRefreshing func()
}

// waitBeforeReading makes a new round wait if another round has claimed one of its hashes, because anything that it
// read now would be stale by the time it may commit. The round announces a claim of its own, and waits for the earlier
// claims. It then calls withWaiting to add the jobs that have arrived meanwhile, and returns all jobs.
//
// The other side's next round finds this claim and does the same. So rounds that keep using the same keys alternate
// without conflicts, and the claims stop as soon as one side pauses.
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

// addKeys extends the claim to the keys that an attempt has read.
func (c *ownClaim) addKeys(tx *Tx) {
	if c.keys == nil {
		c.keys = map[partition.Hash]bool{}
	}
	if tx.wide {
		c.keys[allKeysOf(tx.pages.hash)] = true
		return
	}
	for _, e := range tx.entries {
		if !e.blind && len(c.keys) < MaxKeys {
			c.keys[fingerprint(e.key)] = true
		}
	}
}

// renew claims the contested hash and the hashes of the jobs after a conflict, until the round ends (X18). A conflict
// can cut an attempt short, so attemptTime is only a first estimate of how long that takes.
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

// refresh announces a claim again before it expires, until it receives from stop. The duration grows with the claim's
// age, so a long run needs few announcements, and the claim of a crashed router outlives it by about that age.
func (r *Runner) refresh(c Claim, stop <-chan struct{}) {
	began, least := time.Now(), c.For
	for {
		select {
		case <-stop:
			return
		case <-time.After(c.For / refreshShare):
			c.For = max(least, time.Since(began))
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

// announce sends the claim to all routers, and returns it. It lasts for the minimum duration of a claim, plus extra.
func (c *ownClaim) announce(extra time.Duration) Claim {
	config := &c.runner.config
	hashes := slices.AppendSeq([]partition.Hash{c.first}, maps.Keys(c.hashes))
	claim := Claim{Hashes: hashes, Keys: slices.Collect(maps.Keys(c.keys)), ID: c.id, For: config.RetryTime/claimShare + extra}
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

// awaitClaims waits for the earlier claims on all that the round writes. If the round's time runs out first, it
// returns the hash that is still claimed, and false. The round holds no lock while it waits.
func (r *round) awaitClaims(tx *Tx) (claimed partition.Hash, ok bool) {
	if !r.runner.HasClaims() {
		return 0, true
	}
	deadline := r.waitUntil(tx)
	for _, e := range tx.entries {
		if e.written && !awaitAll(r.runner.claims.earlierThan(r.claim.id, e.hash, fingerprint(e.key)), deadline) {
			return e.hash, false
		}
	}
	return 0, true
}

// waitUntil returns the time at which the round stops waiting for other claims.
func (r *round) waitUntil(tx *Tx) time.Time {
	if tx.lastStart.Before(r.deadline) {
		return tx.lastStart
	}
	return r.deadline
}
