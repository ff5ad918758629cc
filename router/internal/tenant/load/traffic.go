package load

import (
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// Traffic returns this router's request rate for each shard. The placement driver uses the rates to move each shard's
// leader close to the routers that send it requests.
func (r *Recorder) Traffic(now time.Time) *pdpb.RouterTraffic {
	r.mu.Lock()
	defer r.mu.Unlock()
	seconds := float32(r.seconds(now))
	traffic := &pdpb.RouterTraffic{
		Rates:         make(map[uint64]float32, len(r.previous.shards)),
		RatePerSample: float32(max(r.previous.longestInterval, r.current.longestInterval)) / seconds,
	}
	for _, w := range []*window{&r.previous, &r.current} {
		for shard, c := range w.shards {
			traffic.Rates[uint64(shard)] += float32(c.requests()) / seconds
		}
	}
	return traffic
}
