package optimistic

import (
	"bytes"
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
	"github.com/miruvor/miruvor/shard/partition"
)

const (
	// ticketMark is the first character of a claim's ID. It makes the ID sort after the purely random IDs that
	// routers of release 0.2 use.
	ticketMark = "~"
	// ticketDigits is the number of hexadecimal digits of the ticket, a counter that orders claims. In a claim's ID
	// the ticket follows ticketMark.
	ticketDigits = 12
)

// Claim asks all routers to delay their writes to some keys and hashes, so that one round can commit (X18).
//
// Without claims, a round with slow scripts or a slow link would lose every conflict. They work like this:
//
//  1. After repeated conflicts, a round announces a claim to all routers.
//  2. Before any round commits, it waits for the earlier claims on the hashes that it writes. A plain write of any
//     protocol waits in the dispatcher for the claims on its keys.
//  3. The round refreshes its claim while it runs, and then ends it. If its router crashes, the claim expires.
//
// Claims are ordered by their IDs, and a round waits only for lower ones, so two rounds never wait for each other. Only
// progress depends on claims. Safety does not, because every commit still compares all that it has read.
type Claim struct {
	// Hashes are added to the hashes that the claim already covers. There is at least one.
	Hashes []partition.Hash
	// Keys are the fingerprints of the keys that the round has read.
	Keys []Fingerprint
	// ID identifies the claim. Of several claims on one hash, the one with the lowest ID goes first.
	ID string
	// For is how long the claim lasts from now on. Zero ends the claim.
	For time.Duration
}

// Fingerprint stands for one key in a claim, or for all keys of a one-shard namespace. It is a truncated
// cryptographic hash. With a mere checksum, a collision could let a claim stop writes to another tenant's key.
type Fingerprint uint64

// fingerprint returns the fingerprint of a key. To get the fingerprint of a whole one-shard namespace, pass the
// namespace's hash tag.
func fingerprint(key []byte) Fingerprint {
	sum := sha256.Sum256(key)
	return Fingerprint(binary.LittleEndian.Uint64(sum[:]))
}

// fingerprintsOver returns the fingerprints by which a claim can cover a key: the key's own fingerprint, and that of
// its namespace if the namespace has one shard.
func fingerprintsOver(key []byte) []Fingerprint {
	if !keyspace.InOneShard(key) {
		return []Fingerprint{fingerprint(key)}
	}
	return []Fingerprint{fingerprint(key), fingerprint(key[:bytes.IndexByte(key, '}')+1])}
}

// Claims holds the current claims of all routers, as far as this router has heard of them. The zero value is empty. It
// is safe for concurrent use.
type Claims struct {
	// mu guards all fields, except for the sizes of the indexes.
	mu     sync.Mutex
	byID   map[string]*heldClaim
	byHash claimIndex[partition.Hash]
	byKey  claimIndex[Fingerprint]
	// ticket is the counter that orders claims. It has the highest value that this router has seen or issued.
	ticket uint64
}

// heldClaim is a router's record of a claim that has not ended.
type heldClaim struct {
	id     string
	hashes []partition.Hash
	keys   []Fingerprint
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

// extend adds the hashes and keys of a new announcement to a claim that is already recorded. The caller holds all.mu.
func (all *Claims) extend(held *heldClaim, c Claim) {
	held.hashes = append(held.hashes, all.byHash.add(held, c.Hashes)...)
	held.keys = append(held.keys, all.byKey.add(held, c.Keys)...)
}

// remove ends a claim, which wakes the writers that wait for it. The caller holds all.mu.
func (all *Claims) remove(held *heldClaim) {
	held.expiry.Stop()
	close(held.ended)
	delete(all.byID, held.id)
	all.byHash.remove(held, held.hashes)
	all.byKey.remove(held, held.keys)
}

// HasKeys reports whether any claim lists keys, and not only hashes. It costs one atomic load.
func (all *Claims) HasKeys() bool { return all.byKey.size.Load() > 0 }

// OnKey returns a channel for each claim that covers a key. The channel is closed when that claim ends.
func (all *Claims) OnKey(key []byte) []chan struct{} { return all.earlierOnKey("", key) }

// earlierOnKey returns a channel for each claim that covers a key and goes before the claim with the given ID. The
// channel is closed when its claim ends. An empty ID selects all claims on the key.
func (all *Claims) earlierOnKey(id string, key []byte) []chan struct{} {
	if !all.HasKeys() {
		return nil
	}
	fingerprints := fingerprintsOver(key)
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.byKey.earlierThan(id, fingerprints)
}

// earlierThan returns a channel for each claim that covers one of the hashes and goes before the claim with the given
// ID. The channel is closed when its claim ends. An empty ID selects all claims on the hashes.
func (all *Claims) earlierThan(id string, hashes ...partition.Hash) []chan struct{} {
	if all.byHash.size.Load() == 0 {
		return nil
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.byHash.earlierThan(id, hashes)
}

// coverAny reports whether a claim covers a hash that one of the jobs declares.
func (all *Claims) coverAny(jobs []*Job) bool {
	if all.byHash.size.Load() == 0 {
		return false
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, j := range jobs {
		for _, hash := range j.hashes {
			if all.byHash.claims[hash] != nil {
				return true
			}
		}
	}
	return false
}

// newID returns a claim ID that sorts after every ID that this router has seen. IDs are ordered by a counter and not
// by time, so that a router with a slow clock cannot always go first.
func (all *Claims) newID() string {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.ticket++
	return fmt.Sprintf("%s%0*x%s", ticketMark, ticketDigits, all.ticket, rand.Text())
}

// ticketOf extracts the ticket, the counter that orders claims, from a claim's ID. It returns zero if the ID has no
// ticket.
func ticketOf(id string) uint64 {
	digits, marked := strings.CutPrefix(id, ticketMark)
	if !marked || len(digits) < ticketDigits {
		return 0
	}
	ticket, _ := strconv.ParseUint(digits[:ticketDigits], 16, 64) // An invalid ticket counts as zero.
	return ticket
}

// HasClaims reports whether any router holds a claim. It costs one atomic load. While it is false, Runner.Yield
// returns at once.
func (r *Runner) HasClaims() bool { return r.claims.byHash.size.Load() > 0 }

// Yield briefly delays plain writes of some keys while their hashes are claimed. The delay lets a quick round commit
// even if its claim does not list the keys that its next attempt reads. If a claim lists the written key itself, the
// dispatcher makes the write wait longer.
func (r *Runner) Yield(keys ...[]byte) {
	var hashes []partition.Hash
	for _, key := range keys {
		hashes = append(hashes, partition.Of(key))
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

// claimIndex finds the claims that cover an item, which is a hash or a fingerprint.
type claimIndex[T comparable] struct {
	// size counts the hashes or fingerprints of all claims. Writers read it to skip the lock while the index is
	// empty.
	size   atomic.Int64
	claims map[T][]*heldClaim
}

// add records that a claim covers some items, and returns the items that were new. The index holds at most maxClaimed
// items for all claims together.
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

// remove records that a claim no longer covers the items. They must be the items that x.add has returned for that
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
			if (id == "" || held.id < id) && !slices.Contains(ends, held.ended) {
				ends = append(ends, held.ended)
			}
		}
	}
	return ends
}
