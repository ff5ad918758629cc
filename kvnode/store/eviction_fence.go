package store

import "sync"

// EvictionFence keeps a router with an outdated access policy from evicting keys (R58). Such a router may not know
// that an administrator has turned eviction off, or has raised a quota. The fence is safe for concurrent use.
//
// Each Evict request carries the revision of the router's policy. The placement driver tells the store the current
// revision. The fence admits only:
//
//   - the current revision;
//   - a revision above all that the driver has reported, because a router may learn of a change first.
//
// Restoring the driver from an older copy can lower the revision, say from 9 to 7. The fence then refuses 8 and 9
// too, until they become current or the store restarts.
//
// At startup, the store takes the revision from its own copy of the driver's records. Eviction thus works even while
// the driver is down.
type EvictionFence struct {
	mu sync.Mutex
	// These are the latest and the highest revision of the access policy that the placement driver has reported, or
	// zero. The policy holds the namespaces' quotas and eviction settings. The two revisions differ only after the
	// driver was restored from an older copy.
	current, highest uint64
}

// SetRevision records the current revision of the access policy. It ignores zero, which means that the placement
// driver's response had no revision.
func (f *EvictionFence) SetRevision(revision uint64) {
	if revision == 0 {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.current, f.highest = revision, max(f.highest, revision)
}

// admits reports whether a router's knowledge of the quotas is recent enough for it to evict keys. The argument is the
// revision of the router's copy of the access policy.
func (f *EvictionFence) admits(revision uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return revision == f.current || revision > f.highest
}
