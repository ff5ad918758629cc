package store

import (
	"math"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// reportCost tells the router what a request has taken beyond its own size, for quotas and turns.
func (r *Request) reportCost(response *kvpb.Response) {
	work := r.work
	if p := r.proposal; p != nil {
		work = int64(p.Cost.Work)
		response.CreatedBytes = p.Cost.CreatedBytes
	}
	if work -= r.bytes; work >= leastReportedWork {
		response.Work = uint32(min(work, math.MaxUint32))
	}
}
