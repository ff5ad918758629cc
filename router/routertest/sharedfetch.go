package routertest

import "github.com/miruvor/miruvor/proto/kvpb"

// A router may combine several gets into one Fetch request. sharedFetchBytes is the MaxBytes of such a request, and
// must equal dispatch.LargeValueBytes. Importing that constant would cause an import cycle in tests.
const sharedFetchBytes = 256 << 10

// answer returns the store's response to a request.
//
// A router may combine concurrent gets into one Fetch, depending on timing. But a test that intercepts requests with
// a Script callback needs predictable requests. So in such a test the store refuses a combined Fetch, and the router
// then sends each get alone.
func (s *Store) answer(r *kvpb.Request) *kvpb.Response {
	if IsSharedFetch(r.GetFetch()) && s.cluster.hasScript() {
		return Refuse(kvpb.Detail(kvpb.Reason_REASON_UNIMPLEMENTED, "the test's script expects single gets"))
	}
	return s.cluster.Answer(s.ID, r)
}

// IsSharedFetch reports whether a Fetch consists of independent gets that a router has combined. Such a Fetch has a
// fixed MaxBytes, and never sets Unconfirmed.
//
// A transaction's Fetch can match by accident. A transaction divides its size limit among its shards, and with
// exactly 32 shards that gives the same MaxBytes.
func IsSharedFetch(r *kvpb.FetchRequest) bool {
	return r.GetMaxBytes() == sharedFetchBytes && !r.Unconfirmed
}

func (c *Cluster) hasScript() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.script != nil
}
