package optimistic

import (
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/shard/partition"
)

const (
	// claimAfter is how many conflicts a round has before it claims the turn.
	claimAfter = 2
	// A claim lasts for two attempts and Config.RetryTime / claimShare. That is the delay that a
	// dead router causes.
	claimShare = 20
	// A plain write waits at most Config.RetryTime / yieldShare, because the writes that win may
	// come through another protocol.
	yieldShare = 100
)

// Claim asks all routers to delay their writes to a hash. Without it a round with slow scripts or
// a slow link would lose every conflict. Only progress depends on claims: every commit still
// compares all that it read.
type Claim struct {
	Hash partition.Hash
	ID   string        // of several claims the lowest goes first; see claims.newID
	For  time.Duration // zero ends the claim
}

// claims holds the current claims of all routers, at most maxJobs.
type claims struct {
	count  atomic.Int64
	mu     sync.Mutex
	byHash map[partition.Hash]map[string]heldClaim
	// ticket is the highest that any ID has shown.
	ticket uint64
}

// An ID begins with ticketMark and a ticket of ticketDigits. The mark puts it after the IDs of
// release 0.2, which are only random.
const (
	ticketMark   = "~"
	ticketDigits = 12
)

// newID returns an ID that goes after every claim that this router has seen. A ticket is a count and
// no time, so that a router with a slow clock cannot go first forever.
func (all *claims) newID() string {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.ticket++
	return fmt.Sprintf("%s%0*x%s", ticketMark, ticketDigits, all.ticket, rand.Text())
}

func ticketOf(id string) uint64 {
	digits, marked := strings.CutPrefix(id, ticketMark)
	if !marked || len(digits) < ticketDigits {
		return 0
	}
	ticket, _ := strconv.ParseUint(digits[:ticketDigits], 16, 64) // zero if it is none
	return ticket
}

type heldClaim struct {
	ended  chan struct{}
	expiry *time.Timer
}

// Accept starts, renews or ends a claim. It does not block.
func (r *Runner) Accept(c Claim) {
	all := &r.claims
	all.mu.Lock()
	defer all.mu.Unlock()
	switch held, known := all.byHash[c.Hash][c.ID]; {
	case known && c.For > 0:
		held.expiry.Reset(c.For)
	case known:
		held.expiry.Stop()
		close(held.ended)
		all.count.Add(-1)
		delete(all.byHash[c.Hash], c.ID)
		if len(all.byHash[c.Hash]) == 0 {
			delete(all.byHash, c.Hash)
		}
	case c.For > 0 && all.count.Load() < maxJobs:
		if all.byHash[c.Hash] == nil {
			all.byHash[c.Hash] = map[string]heldClaim{}
		}
		expiry := time.AfterFunc(c.For, func() { r.Accept(Claim{Hash: c.Hash, ID: c.ID}) })
		all.byHash[c.Hash][c.ID] = heldClaim{make(chan struct{}), expiry}
		all.count.Add(1)
		all.ticket = max(all.ticket, ticketOf(c.ID))
	}
}

// Starving reports whether Yield can block. It costs one atomic load.
func (r *Runner) Starving() bool { return r.claims.count.Load() > 0 }

// Yield is called before a plain write of key. It reports whether it has waited.
func (r *Runner) Yield(key []byte) bool {
	ahead := r.claims.before(Claim{Hash: partition.Of(key)})
	awaitAll(ahead, time.Now().Add(r.config.RetryTime/yieldShare))
	return len(ahead) > 0
}

// before returns the ends of the claims that go before c: all of its hash if it has no ID.
func (all *claims) before(c Claim) (ends []chan struct{}) {
	if all.count.Load() == 0 {
		return nil
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for id, held := range all.byHash[c.Hash] {
		if c.ID == "" || id < c.ID {
			ends = append(ends, held.ended)
		}
	}
	return ends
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
	hash   partition.Hash
}

// queueUp claims a hash of the jobs that is claimed already, if there is one, and waits for the earlier
// claims. It reports whether it has done so.
//
// What the jobs read meanwhile would be outdated by the time that they may commit. The next round of the
// other side finds this claim in turn. So rounds that keep using one key alternate without conflicts,
// and claims end as soon as one side pauses.
func (t *turn) queueUp(jobs []*Job) bool {
	hash, claimed := t.runner.claims.find(jobs)
	if !claimed {
		return false
	}
	wait := t.runner.config.RetryTime / claimShare
	t.claim(hash, wait/2)
	t.await(hash, time.Now().Add(wait))
	return true
}

// find returns a claimed hash that one of the jobs declares.
func (all *claims) find(jobs []*Job) (partition.Hash, bool) {
	if all.count.Load() == 0 {
		return 0, false
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, j := range jobs {
		for _, hash := range j.hashes {
			if all.byHash[hash] != nil {
				return hash, true
			}
		}
	}
	return 0, false
}

// claim starts or renews the claim. It names one hash: that of the latest conflict (X18).
func (t *turn) claim(hash partition.Hash, attemptTime time.Duration) {
	if hash != t.hash {
		t.end()
	}
	if t.id == "" {
		t.id = t.runner.claims.newID()
	}
	t.hash = hash
	config := &t.runner.config
	config.Announce(Claim{Hash: hash, ID: t.id, For: config.RetryTime/claimShare + 2*attemptTime})
}

// await reports whether the claims on a hash that go first have ended before the deadline.
func (t *turn) await(hash partition.Hash, deadline time.Time) bool {
	return awaitAll(t.runner.claims.before(Claim{Hash: hash, ID: t.id}), deadline)
}

func (t *turn) end() {
	if t.id != "" {
		t.runner.config.Announce(Claim{Hash: t.hash, ID: t.id})
	}
}

// awaitTurn reports whether the round may write before its deadline, and otherwise which hash stayed
// claimed. It holds no lock meanwhile.
func (r *round) awaitTurn(tx *Tx) (claimed partition.Hash, ok bool) {
	if !r.runner.Starving() {
		return 0, true
	}
	for _, e := range tx.entries {
		if e.written() && !r.turn.await(e.hash, r.deadline) {
			return e.hash, false
		}
	}
	return 0, true
}
