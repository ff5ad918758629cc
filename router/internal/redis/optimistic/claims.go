package optimistic

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

const (
	// ticketMark is the first character of each claim ID that this router issues. Routers order claims by their
	// IDs, so all must use the same.
	ticketMark = "~"
	// ticketDigits is the width, in hexadecimal digits, of the sequence number (ticket) in a claim's ID. An ID
	// consists of ticketMark, that number and a random suffix.
	ticketDigits = 12
)

// Claim asks all routers to delay their writes to some keys and hashes, so that one round can commit (X18).
//
// Without claims, a round with slow scripts or a slow link would lose every conflict. Claims work like this:
//
//  1. After repeated conflicts, a round announces a claim to all routers.
//  2. Before any round commits, it waits for the earlier claims on the hashes that it writes. A write outside a job,
//     from any client protocol, waits for the claims on its keys (package dispatch).
//  3. The round refreshes its claim while it runs, and then ends it. If its router crashes, the claim expires.
//
// Claims are ordered by their IDs, and a round waits only for lower ones, so two rounds never wait for each other.
// Only progress depends on claims. Safety does not, because every commit still checks that its reads are unchanged.
type Claim struct {
	// Hashes lists at least one hash to claim, each from [hashOfUser]. If a claim with the same ID was announced before,
	// its earlier hashes stay claimed too.
	Hashes []partition.Hash
	// Keys lists the keys to claim, which are those that the round has read.
	Keys []Fingerprint
	// Scope, unless it is empty, has the ranges to claim within the namespace with the given Prefix. It replaces the
	// claim's earlier scope.
	Scope  command.FreezeScope
	Prefix string
	// ID identifies the claim. Of several claims on one hash, the one with the lowest ID goes first.
	ID string
	// For is how long the claim lasts from now on. Zero ends the claim.
	For time.Duration
}

// Fingerprint is a 64-bit digest by which a claim names one key. It is a
// truncated cryptographic hash, so that collisions are hard to produce. A collision would let one tenant's claim
// block writes to another tenant's key.
type Fingerprint uint64

// fingerprint returns the 64-bit digest by which a claim identifies a key.
func fingerprint(key []byte) Fingerprint {
	sum := sha256.Sum256(key)
	return Fingerprint(binary.LittleEndian.Uint64(sum[:]))
}

// hashOfUser returns what a user claims in place of a partition hash. A partition hash stands for a tag or a whole
// namespace, and so for keys that the user may not access. So only the same user's writes wait for it.
func hashOfUser(user string, hash partition.Hash) partition.Hash {
	return hash ^ partition.Hash(work.UserSum(user))
}

// Claims holds the current claims of all routers, as far as this router has heard of them. The zero value is empty. It
// is safe for concurrent use.
type Claims struct {
	// mu guards all fields. Only the atomic counters may be read without it.
	mu     sync.Mutex
	byID   map[string]*heldClaim
	byHash claimIndex[partition.Hash]
	byKey  claimIndex[Fingerprint]
	// byNamespace has the claims with ranges, by their prefix.
	byNamespace claimIndex[string]
	// ticket is the highest sequence number in any claim ID that this router has seen or issued. A new claim gets the
	// next number, and so waits behind all known claims.
	ticket uint64
}

// heldClaim is a router's record of a claim that has not ended.
type heldClaim struct {
	id     string
	hashes []partition.Hash
	keys   []Fingerprint
	// namespaces has at most one prefix, within which the scope applies.
	namespaces []string
	scope      command.FreezeScope
	// ended is closed when the claim ends.
	ended chan struct{}
	// expiry is the timer that ends the claim if the claim is not renewed in time.
	expiry *time.Timer
}

// Accept starts, renews or ends a claim that some router has announced. It does not block.
func (all *Claims) Accept(c Claim) {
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
		held.expiry = time.AfterFunc(c.For, func() { all.Accept(Claim{ID: held.id}) })
		if all.byID == nil {
			all.byID = map[string]*heldClaim{}
		}
		all.byID[c.ID] = held
		all.ticket = max(all.ticket, ticketOf(c.ID))
		all.extend(held, c)
	}
}

// extend is called when a router announces a known claim again. It adds any new hashes and keys of c to the recorded
// claim. The caller holds all.mu.
func (all *Claims) extend(held *heldClaim, c Claim) {
	held.hashes = append(held.hashes, all.byHash.add(held, c.Hashes)...)
	held.keys = append(held.keys, all.byKey.add(held, c.Keys)...)
	if c.Scope != "" {
		held.namespaces = append(held.namespaces, all.byNamespace.add(held, []string{c.Prefix})...)
		held.scope = c.Scope
	}
}

// remove ends a claim, and wakes the writers that wait for it. The caller holds Claims.mu.
func (all *Claims) remove(held *heldClaim) {
	held.expiry.Stop()
	close(held.ended)
	delete(all.byID, held.id)
	all.byHash.remove(held, held.hashes)
	all.byKey.remove(held, held.keys)
	all.byNamespace.remove(held, held.namespaces)
}

// HasKeys reports whether any claim lists keys or ranges, and not only hashes. It costs two atomic loads.
func (all *Claims) HasKeys() bool {
	return all.byKey.size.Load() > 0 || all.byNamespace.size.Load() > 0
}

// OnKey returns a channel for each claim that covers a key. The channel is closed when that claim ends.
func (all *Claims) OnKey(key []byte) []chan struct{} { return all.earlierOnKey("", key) }

// earlierOnKey finds the claims that cover the key and have priority over the claim "id". A lower ID has priority. If
// "id" is empty, all claims on the key count. The result has one channel per claim, which is closed when that claim
// ends.
func (all *Claims) earlierOnKey(id string, key []byte) []chan struct{} {
	if !all.HasKeys() {
		return nil
	}
	own := []Fingerprint{fingerprint(key)}
	prefix, _, _ := keyspace.CutNamespace(key)
	all.mu.Lock()
	defer all.mu.Unlock()
	ends := all.byKey.earlierThan(id, own)
	for _, held := range all.byNamespace.claims[string(prefix)] {
		if held.blocks(id, ends) && held.scope.Covers(key) {
			ends = append(ends, held.ended)
		}
	}
	return ends
}

// blocks reports whether the claim has priority over the claim "id", and is not yet among the ends.
func (held *heldClaim) blocks(id string, ends []chan struct{}) bool {
	return (id == "" || held.id < id) && !slices.Contains(ends, held.ended)
}

// earlierThan finds the claims that cover one of the partition hashes and have priority over the claim "id". If "id" is
// empty, all claims on the hashes count. Each returned channel is closed when its claim ends.
func (all *Claims) earlierThan(id string, hashes ...partition.Hash) []chan struct{} {
	if all.byHash.size.Load() == 0 {
		return nil
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.byHash.earlierThan(id, hashes)
}

// coverAny reports whether any of the jobs has declared a key whose partition hash its user has claimed.
func (all *Claims) coverAny(jobs []*Job) bool {
	if all.byHash.size.Load() == 0 {
		return false
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, j := range jobs {
		for _, hash := range j.hashes {
			if all.byHash.claims[hashOfUser(j.User, hash)] != nil {
				return true
			}
		}
	}
	return false
}

// newID returns a claim ID that sorts after every ID that this router has seen. Lower IDs have priority. The IDs use
// a counter, because with timestamps a router whose clock lags would always go first.
func (all *Claims) newID() string {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.ticket++
	return fmt.Sprintf("%s%0*x%s", ticketMark, ticketDigits, all.ticket, rand.Text())
}

// ticketOf extracts the ticket from a claim's ID. It returns zero if the ID has no ticket.
func ticketOf(id string) uint64 {
	digits, marked := strings.CutPrefix(id, ticketMark)
	if !marked || len(digits) < ticketDigits {
		return 0
	}
	ticket, _ := strconv.ParseUint(digits[:ticketDigits], 16, 64) // Invalid digits give zero.
	return ticket
}

// HasClaims reports whether any router holds a claim. It costs only one atomic load, so a writer can call it before
// looking for claims on its own keys.
func (r *Runner) HasClaims() bool { return r.claims.byHash.size.Load() > 0 }

// Yield briefly waits if a round of the user has claimed the partition hash of one of the keys. Call it before a write
// that is not part of a job, to give that round time to commit. Claims on individual keys are enforced separately, by a
// longer wait in package dispatch.
func (r *Runner) Yield(user string, keys ...[]byte) {
	var hashes []partition.Hash
	for _, key := range keys {
		hashes = append(hashes, hashOfUser(user, partition.Of(key)))
	}
	awaitAll(r.claims.earlierThan("", hashes...), time.Now().Add(r.config.RetryTime/yieldShare))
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

// claimIndex maps a hash, the digest of a key or the prefix of a namespace to the claims that cover it.
type claimIndex[T comparable] struct {
	// size is the number of entries in the index, summed over all claims. It is atomic, so that a lookup can skip the
	// mutex while the index is empty.
	size   atomic.Int64
	claims map[T][]*heldClaim
}

// add records that a claim covers some items. It returns the items that it has added. Once the index holds maxClaimed
// items in total, further items are ignored.
func (x *claimIndex[T]) add(held *heldClaim, items []T) (added []T) {
	if x.claims == nil {
		x.claims = map[T][]*heldClaim{}
	}
	for _, item := range items {
		if x.size.Load() < maxClaimed && !slices.Contains(x.claims[item], held) {
			x.claims[item] = append(x.claims[item], held)
			added = append(added, item)
			x.size.Add(1)
		}
	}
	return added
}

// remove removes a claim from the index. Pass all the hashes or keys that calls of x.add have returned for that
// claim.
func (x *claimIndex[T]) remove(held *heldClaim, items []T) {
	x.size.Add(-int64(len(items)))
	for _, item := range items {
		x.claims[item] = slices.DeleteFunc(x.claims[item], func(other *heldClaim) bool { return other == held })
		if len(x.claims[item]) == 0 {
			delete(x.claims, item)
		}
	}
}

func (x *claimIndex[T]) earlierThan(id string, items []T) (ends []chan struct{}) {
	for _, item := range items {
		for _, held := range x.claims[item] {
			if held.blocks(id, ends) {
				ends = append(ends, held.ended)
			}
		}
	}
	return ends
}
