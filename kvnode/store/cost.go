package store

import (
	"math"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// extraWork returns the work that the request has caused so far, beyond that of a small one. The response may be nil.
//
// A write gets its count from the state machine. A read counts as it runs, so one that starts over pays for each attempt.
func (r *Request) extraWork(response *kvpb.Response) work.Units {
	extra := r.work + work.Bytes(int(max(0, r.bytes-r.partBytes-requestOverhead))+response.SizeVT())
	if r.proposal != nil {
		extra += r.proposal.Cost.Work
	}
	if len(response.GetFeedPage().GetChanges()) > 0 {
		extra += work.Request // A page for a watch counts as no read, because most of them only wait.
	}
	return extra
}

// reportCost tells the router what the request has cost, and adds that to the store's sums.
func (r *Request) reportCost(response *kvpb.Response) {
	if r.proposal != nil {
		response.CreatedBytes = r.proposal.Cost.CreatedBytes
	}
	if extra := r.extraWork(response); extra >= leastCountedWork {
		response.Work = uint32(min(extra, math.MaxUint32))
		r.store.meter.addRequest(r, extra)
	}
}

// countOp counts the work that an op on a collection has reported.
func (r *Request) countOp(units int) { r.work += work.Op(units) }

// countValue counts a value that the engine has read, whether or not the reply will hold it.
func (r *Request) countValue(value []byte) { r.work += work.Glance(len(value)) }

// countRow counts a row that a page has decoded.
func (r *Request) countRow(value []byte) { r.work += work.Record + work.Glance(len(value)) }

// countMoves counts one report of an iterator's progress. The reports also show deleted keys, which yield no rows.
func (r *Request) countMoves() { r.work += engine.MovesPerReport * work.Move }

// countedView counts the records that a request looks up.
type countedView struct {
	engine.View

	request *Request
}

func (v countedView) Get(key []byte) (value []byte, ok bool, err error) {
	value, ok, err = v.View.Get(key)
	v.request.work += work.Key + work.Bytes(len(value))
	return value, ok, err
}
