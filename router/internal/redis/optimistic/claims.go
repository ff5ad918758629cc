package optimistic

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/shard/partition"
)

const (
	// An ID begins with ticketMark and a ticket of ticketDigits. The mark puts it after the IDs of
	// release 0.2, which are only random.
	ticketMark   = "~"
	ticketDigits = 12
)

// Claim asks all routers to delay their writes to some hashes. Without it a round with slow scripts or
// a slow link would lose every conflict. Only progress depends on claims: every commit still
// compares all that it read.
type Claim struct {
	// Hashes are added to those that the claim has. There is at least one.
	Hashes []partition.Hash
	ID     string        // of several claims the lowest goes first
	For    time.Duration // zero ends the claim
}

// claims holds the current claims of all routers.
type claims struct {
	count atomic.Int64 // of the hashes of all claims

	mu     sync.Mutex
	byID   map[string]*heldClaim
	byHash map[partition.Hash][]*heldClaim
	// ticket is the highest that any ID has shown.
	ticket uint64
}

type heldClaim struct {
	id     string
	hashes []partition.Hash
	ended  chan struct{}
	expiry *time.Timer
}

// Accept starts, renews or ends a claim. It does not block.
func (r *Runner) Accept(c Claim) {
	all := &r.claims
	all.mu.Lock()
	defer all.mu.Unlock()
	switch held := all.byID[c.ID]; {
	case held != nil && c.For > 0:
		held.expiry.Reset(c.For)
		all.extend(held, c.Hashes)
	case held != nil:
		all.remove(held)
	case c.For > 0 && len(all.byID) < maxJobs:
		held = &heldClaim{id: c.ID, ended: make(chan struct{})}
		held.expiry = time.AfterFunc(c.For, func() { r.Accept(Claim{ID: held.id}) })
		all.byID[c.ID] = held
		all.ticket = max(all.ticket, ticketOf(c.ID))
		all.extend(held, c.Hashes)
	}
}

func (all *claims) extend(held *heldClaim, hashes []partition.Hash) {
	for _, hash := range hashes {
		if all.count.Load() < maxClaimed && !slices.Contains(all.byHash[hash], held) {
			all.byHash[hash] = append(all.byHash[hash], held)
			held.hashes = append(held.hashes, hash)
			all.count.Add(1)
		}
	}
}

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

// before returns the ends of the claims on the hashes that go before an ID. All go before the empty one.
func (all *claims) before(id string, hashes ...partition.Hash) (ends []chan struct{}) {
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

// cover reports whether a hash that one of the jobs declares is claimed.
func (all *claims) cover(jobs []*Job) bool {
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

// newID returns an ID that goes after every claim that this router has seen. A ticket is a count and
// no time, so that a router with a slow clock cannot always go first.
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
