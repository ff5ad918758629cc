package routertest

import "github.com/miruvor/miruvor/proto/kvpb"

// sharedFetchBytes is dispatch.LargeValueBytes. The tests of packages below dispatch import this one.
const sharedFetchBytes = 256 << 10

// answer is Cluster.Answer, but refuses a Fetch that gets share while a script plays. The router then sends each
// get alone. Which gets share depends on the scheduler, and what a script sees must not.
func (s *Store) answer(r *kvpb.Request) *kvpb.Response {
	if IsSharedFetch(r.GetFetch()) && s.cluster.hasScript() {
		return Refuse(kvpb.Detail(kvpb.Reason_REASON_UNIMPLEMENTED, "the test's script expects single gets"))
	}
	return s.cluster.Answer(s.ID, r)
}

// IsSharedFetch reports whether a router has made the Fetch of several gets. It goes by the limit on bytes,
// which the Fetch of a transaction has only if that reads exactly 32 shards.
func IsSharedFetch(r *kvpb.FetchRequest) bool {
	return r.GetMaxBytes() == sharedFetchBytes && !r.Unconfirmed
}

func (c *Cluster) hasScript() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.script != nil
}
