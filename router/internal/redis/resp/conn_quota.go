package resp

import "github.com/miruvor/miruvor/router/internal/tenant/guard"

// batchGrowth keeps a batch of pipelined writes from far exceeding a storage quota. The ordinary quota check is not
// enough, because it accepts any request as long as some space is left. So batchGrowth sums the data that the writes
// may add. When the sum gets too large, further writes must wait for the next batch.
type batchGrowth struct{ sum guard.PipelineGrowth }

// admits adds the size of a command's writes to the batch's total, and reports whether the storage quota lets the
// command join the batch. The first command of a batch is always admitted. A job's writes are not counted, because
// they are unknown until it runs.
func (g *batchGrowth) admits(caller *guard.Caller, p *commandPlan, isFirst bool) bool {
	if isFirst {
		g.sum.Reset()
	}
	if !caller.LimitsStorage() {
		return true
	}
	for i := range p.requests {
		if req := &p.requests[i]; req.Request != nil && req.Known == nil {
			g.sum.Add(req.Request, req.Move)
		}
	}
	return g.sum.EndCommand(caller)
}
