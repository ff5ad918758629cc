package routertest

import "github.com/miruvor/miruvor/proto/kvpb"

// sharedFetchBytes is the MaxBytes that a router sets when it combines several gets into one Fetch request. It
// duplicates dispatch.LargeValueBytes, because importing package dispatch would cause an import cycle in tests.
const sharedFetchBytes = 256 << 10

// answer returns the fake store's response to a request.
//
// Depending on timing, a router may combine concurrent gets into one Fetch. A test that intercepts requests
// (hasScript) needs them to be predictable. In such a test the store refuses a combined Fetch, which makes the router
// send the gets one by one.
func (s *Store) answer(r *kvpb.Request) *kvpb.Response {
	if IsSharedFetch(r.GetFetch()) && s.cluster.hasScript() {
		return Refuse(kvpb.Detail(kvpb.Reason_REASON_UNIMPLEMENTED, "the test's script expects single gets"))
	}
	return s.cluster.Answer(s.ID, r)
}

// IsSharedFetch reports whether a Fetch consists of independent gets that a router has combined. It recognizes such a
// Fetch mainly by its size limit, MaxBytes.
//
// It can wrongly return true for a transaction over exactly 32 shards, whose Fetches happen to have the same limit.
func IsSharedFetch(r *kvpb.FetchRequest) bool {
	return r.GetMaxBytes() == sharedFetchBytes && !r.Unconfirmed
}

func (c *Cluster) hasScript() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.script != nil
}
