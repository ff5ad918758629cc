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
	total   amount
	strings uncounted // only the field lengths is used
	// first is the growth of the first command that adds any data. A single command cannot be split, so that command
	// is always admitted to the batch.
	first amount
}

// Reset begins the next batch.
func (p *PipelineGrowth) Reset() { *p = PipelineGrowth{} }

// Add adds a request of the current command.
func (p *PipelineGrowth) Add(r *kvpb.Request, move Move) {
	var g Growth
	g.Add(r, move)
	if len(g.offsets) > 0 && p.strings.lengths == nil {
		p.strings.lengths = map[uint64]uint64{}
	}
	p.total = p.total.plus(amount{g.keys, g.bytes + p.strings.extend(g.offsets)})
}

// EndCommand reports whether the caller's quotas let the current command join the batch of earlier commands. It does
// not wait.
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

// batchLimit returns how much data the commands of a batch may add, not counting the first command.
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
