package resp

import "github.com/miruvor/miruvor/router/internal/tenant/guard"

// batchGrowth ends a batch before its writes would together exceed a quota of storage by much.
type batchGrowth struct{ sum guard.PipelineGrowth }

// admits counts a command, and reports whether it may join the batch. The first one always may. What a job
// writes is not known yet, so it does not count.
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
