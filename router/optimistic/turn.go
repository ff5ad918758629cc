package optimistic

import (
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/shard/partition"
)

const (
	// claimAfter is how many conflicts a round has before it claims the turn.
	claimAfter = 2
	// After an attempt of more than Config.RetryTime / slowAttemptShare it claims at once, for it has time for few.
	slowAttemptShare = 5
	// A claim lasts for two attempts and Config.RetryTime / claimShare. That is the delay that a
	// dead router causes.
	claimShare = 20
	// A plain write waits at most Config.RetryTime / yieldShare, because the writes that win may
	// come through another protocol.
	yieldShare = 100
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

// turn is the claim of a round, if it has made one.
type turn struct {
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
// other side finds this claim in turn. So rounds that keep using the same keys alternate without
// conflicts, and claims end as soon as one side pauses.
func (t *turn) queueUp(jobs []*Job, withWaiting func([]*Job) []*Job) []*Job {
	if !t.runner.claims.cover(jobs) {
		return jobs
	}
	wait := t.runner.config.RetryTime / claimShare
	deadline := time.Now().Add(wait)
	t.begin(jobs[0].hashes[0])
	t.add(jobs)
	t.announce(wait)
	t.awaitAll(deadline)

	claimed := len(t.hashes)
	jobs = withWaiting(jobs)
	t.add(jobs)
	if len(t.hashes) > claimed {
		t.announce(wait)
		t.awaitAll(deadline)
	}
	return jobs
}

// claim starts or renews the claim after a conflict on a hash (X18).
func (t *turn) claim(contested partition.Hash, jobs []*Job, attemptTime time.Duration) {
	if t.id == "" {
		t.begin(contested)
	}
	t.add(jobs)
	t.hashes[contested] = true
	t.announce(2 * attemptTime)
}

func (t *turn) begin(first partition.Hash) {
	t.id = t.runner.claims.newID()
	t.hashes = map[partition.Hash]bool{first: true}
	t.first = first
}

// add extends the claim to the hashes that the jobs declare.
func (t *turn) add(jobs []*Job) {
	for _, j := range jobs {
		for _, hash := range j.hashes {
			if len(t.hashes) < maxClaimHashes {
				t.hashes[hash] = true
			}
		}
	}
}

func (t *turn) announce(extra time.Duration) {
	config := &t.runner.config
	hashes := slices.AppendSeq([]partition.Hash{t.first}, maps.Keys(t.hashes))
	config.Announce(Claim{Hashes: hashes, ID: t.id, For: config.RetryTime/claimShare + extra})
}

// awaitAll waits for the claims that go before this one on any of its hashes.
func (t *turn) awaitAll(deadline time.Time) {
	awaitAll(t.runner.claims.before(t.id, slices.Collect(maps.Keys(t.hashes))...), deadline)
}

func (t *turn) end() {
	if t.id != "" {
		t.runner.config.Announce(Claim{Hashes: []partition.Hash{t.first}, ID: t.id})
	}
}

// awaitTurn reports whether the round may write before its deadline, and otherwise which hash stayed
// claimed. It holds no lock meanwhile.
func (r *round) awaitTurn(tx *Tx) (claimed partition.Hash, ok bool) {
	if !r.runner.Starving() {
		return 0, true
	}
	deadline := r.deadline
	if tx.lastStart.Before(deadline) {
		deadline = tx.lastStart
	}
	for _, e := range tx.entries {
		if e.written && !awaitAll(r.runner.claims.before(r.turn.id, e.hash), deadline) {
			return e.hash, false
		}
	}
	return 0, true
}
