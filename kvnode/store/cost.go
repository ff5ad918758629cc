package store

import (
	"math"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// reportCost tells the router how much work a request has caused beyond its own size. The router charges that to
// quotas, and uses it to share the stores fairly.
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
