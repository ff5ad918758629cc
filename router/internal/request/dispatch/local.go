package dispatch

import (
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// LocalStore is the part of router.LocalStore that reads on the caller's goroutine.
type LocalStore interface {
	Identity() (ident.ClusterID, ident.StoreID)
	ReadNow(r *kvpb.Request) *kvpb.Response
}

// readLocally completes an attempt if it is a read that the store in this process can answer at once. Only the trip
// through the stream is skipped: the read is still checked and recorded like any other.
func (f *flight) readLocally(c *callstream.Call) bool {
	d := f.dispatcher
	if d.local == nil || !readsKeys(f.req) {
		return false
	}
	if cluster, store := d.local.Identity(); store != f.attempts.Store || cluster != d.cache.Cluster() {
		return false
	}
	began := time.Since(f.began) // cheaper than time.Now, which also reads the wall clock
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

func readsKeys(r *kvpb.Request) bool {
	return r.GetGet() != nil || r.GetFetch() != nil || r.GetFetchNodes() != nil
}
