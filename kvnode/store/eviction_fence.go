package store

import "sync"

// EvictionFence keeps a router with an outdated access policy from evicting keys (R58). Such a router may still
// take a namespace for a cache after the operator has turned its eviction off, or has raised its quota.
//
// Each eviction target names the revision of the policy that it was computed from, and the placement driver tells
// the store the current revision. The fence admits a target of that revision, and one of a revision that is later
// than any the store has heard of, because a router may learn of a change first. It refuses:
//
//   - an earlier revision;
//   - a revision that the driver has had before its records were restored from an older copy;
//   - until the driver has named a revision to a restarted store, one that is earlier than another router's.
//
// An outage of the driver thus stops no eviction. It is safe for concurrent use.
type EvictionFence struct {
	mu sync.Mutex
	// current is the revision that the driver has named last, and highest is the highest that it has named.
	// Both are zero before the first.
	current, highest uint64
	// highestAsked is the highest revision that routers have sent before the driver has named one.
	highestAsked uint64
}

// SetRevision records the driver's revision of the access policy. It ignores zero, which a response without a
// revision has.
func (f *EvictionFence) SetRevision(revision uint64) {
	if revision == 0 {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.current, f.highest = revision, max(f.highest, revision)
}

// admits reports whether keys may be evicted by the policy with this revision.
func (f *EvictionFence) admits(revision uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.current == 0 {
		f.highestAsked = max(f.highestAsked, revision)
		return revision == f.highestAsked
	}
	return revision == f.current || revision > f.highest
}
