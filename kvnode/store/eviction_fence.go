package store

import "sync"

// EvictionFence keeps a router with an outdated access policy from evicting keys (R58). Such a router may still treat
// a namespace as a cache after an administrator has turned eviction off, or may not know of a raised quota.
//
// Each eviction request names the revision of the policy that its target size was computed from. The placement driver
// tells the store the current revision. The fence admits the current revision. It also admits a revision that is
// later than any the store has heard of, because a router may learn of a change first. It refuses:
//
//   - a revision before the current one;
//   - until the store restarts, a revision that the driver had before its records were restored from an older copy.
//
// A restarted store begins with the revision in its copy of the driver's records, so an outage of the driver stops no
// eviction. The fence is safe for concurrent use.
type EvictionFence struct {
	mu sync.Mutex
	// current is the last revision that the placement driver has reported, and highest is the highest so far. Both
	// are zero until a revision is known.
	current, highest uint64
}

// SetRevision records the placement driver's revision of the access policy. It ignores zero, which means that the
// driver's response had no revision.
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
	return revision == f.current || revision > f.highest
}
