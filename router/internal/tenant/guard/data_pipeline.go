package guard

import (
	"math"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// PipelineGrowth sums up the data that pipelined commands may add if they are sent together. The zero value is empty.
//
// As long as a quota has any room left, it admits a request of any size. A pipeline that became one request could
// thus exceed a small quota many times over, so a pipeline is cut into batches that fit.
type PipelineGrowth struct {
	total amount
	// This field remembers the lengths of string values, so that a SETBIT or SETRANGE counts only the bytes that it
	// adds. Of the type "uncounted", only the map "lengths" is used here.
	strings uncounted
	// first is how much data the batch's first command adds, ignoring commands that add nothing. This amount is
	// exempt from the batch's size limit, because a single command cannot be split.
	first amount
}

// Reset clears the totals, to begin the next batch of pipelined commands.
func (p *PipelineGrowth) Reset() { *p = PipelineGrowth{} }

// Add counts the keys and bytes that a request may add. Call it for each request of a pipelined command, and then
// call EndCommand.
func (p *PipelineGrowth) Add(r *kvpb.Request, move Move) {
	var g Growth
	g.Add(r, move)
	if len(g.offsets) > 0 && p.strings.lengths == nil {
		p.strings.lengths = map[uint64]uint64{}
	}
	p.total = p.total.plus(amount{g.keys, g.bytes + p.strings.extend(g.offsets)})
}

// EndCommand reports whether the latest command still fits into the current batch of pipelined commands. The quotas
// of c determine how much data a batch may add.
//
// Call EndCommand after passing all of the command's requests to Add. It does not block.
func (p *PipelineGrowth) EndCommand(c *Caller) (fits bool) {
	if p.first == (amount{}) {
		p.first = p.total
		return true
	}
	for _, a := range c.accounts() {
		if a.limitsStorage() && p.total.minus(p.first).exceeds(a.data.batchLimit(uint64(c.guard.routers.Load()))) {
			return false
		}
	}
	return true
}

// batchLimit returns how many keys and bytes one batch of pipelined commands may add. The batch's first command does
// not count, because a single command cannot be split.
func (q *dataQuota) batchLimit(routers uint64) amount {
	if q.cache == nil {
		q.uncounted.mu.Lock()
		defer q.uncounted.mu.Unlock()
		return amount{bytes: q.allowance(routers)}
	}
	share := func(limit uint64) uint64 {
		if limit == 0 {
			return math.MaxUint64
		}
		return max(1, limit/cacheBatchPart/routers)
	}
	return amount{share(q.limit.keys), share(q.limit.bytes)}
}
