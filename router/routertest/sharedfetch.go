package routertest

import "github.com/miruvor/miruvor/proto/kvpb"

// sharedFetchBytes is a copy of dispatch.LargeValueBytes. Importing package dispatch would cause a cycle, because the
// tests of its dependencies import this package.
const sharedFetchBytes = 256 << 10

// answer is like Cluster.Answer, but refuses shared fetches while the test has a Script. The router then sends
// each get alone. Otherwise the requests that a Script sees would depend on Go's scheduler.
func (s *Store) answer(r *kvpb.Request) *kvpb.Response {
	if IsSharedFetch(r.GetFetch()) && s.cluster.hasScript() {
		return Refuse(kvpb.Detail(kvpb.Reason_REASON_UNIMPLEMENTED, "the test's script expects single gets"))
	}
	return s.cluster.Answer(s.ID, r)
}

// IsSharedFetch reports whether a Fetch stands for several gets that a router has combined. It recognizes such a
// Fetch by its MaxBytes. A transaction's Fetch has the same MaxBytes only if the transaction reads exactly 32 shards.
func IsSharedFetch(r *kvpb.FetchRequest) bool {
	return r.GetMaxBytes() == sharedFetchBytes && !r.Unconfirmed
}

func (c *Cluster) hasScript() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.script != nil
}
