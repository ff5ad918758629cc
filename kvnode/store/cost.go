package store

import (
	"math"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// reportCost tells the router how many bytes the store has processed for a request, minus the request's own size. The
// router counts these bytes against quotas, and uses them to share the stores' capacity fairly.
func (r *Request) reportCost(response *kvpb.Response) {
	work := r.work
	if p := r.proposal; p != nil {
		work = int64(p.Cost.Work)
		response.CreatedBytes = p.Cost.CreatedBytes
	}
	if work -= r.bytes - r.partBytes; work >= leastReportedWork {
		response.Work = uint32(min(work, math.MaxUint32))
	}
}
