package dispatch

import (
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// LocalStore lets the dispatcher read directly from a store in the same process, on the calling goroutine. It is a
// subset of router.LocalStore.
type LocalStore interface {
	Identity() (ident.ClusterID, ident.StoreID)
	ReadNow(r *kvpb.Request) *kvpb.Response
}

// readLocally is a shortcut for a router that runs inside a store's process. If that store can answer a read at once,
// readLocally puts the response into c and returns true. Only the transport is skipped: the read is still checked and
// recorded like any other.
func (f *flight) readLocally(c *callstream.Call) bool {
	d := f.dispatcher
	if !readsKeys(f.req) || !f.isLocal() {
		return false
	}
	// Take the start time as an offset from f.began. time.Since is cheaper than time.Now, because it reads only the
	// monotonic clock.
	began := time.Since(f.began)
	r := d.local.ReadNow(&c.Request)
	if r == nil {
		return false
	}
	ended := time.Since(f.began)
	r.TookUs = uint32((ended - began).Microseconds())
	c.Fate, c.Response = callstream.Answered, r
	c.SentAt, c.AnsweredAt = f.began.Add(began), f.began.Add(ended)
	d.metrics.localReads.Inc()
	return true
}

// isLocal reports whether the attempt goes to the store in this process.
func (f *flight) isLocal() bool {
	d := f.dispatcher
	if d.local == nil {
		return false
	}
	cluster, store := d.local.Identity()
	return store == f.attempts.Store && cluster == d.cache.Cluster()
}

// reportConnection serves a [callstream.Trace] of the reads that an etcd makes. The local store answers some of them without
// its stream, and cannot lose anything that this process remembers. So all its answers count as those of no connection.
func (f *flight) reportConnection(c *callstream.Call) {
	if f.req.GetFetch() == nil && f.req.GetScanPage() == nil && f.req.GetWait() == nil {
		return
	}
	connection := c.Connection
	if f.isLocal() {
		connection = 0
	}
	connection.Report(f.ctx)
}

func readsKeys(r *kvpb.Request) bool {
	return r.GetGet() != nil || r.GetFetch() != nil || r.GetFetchNodes() != nil
}
