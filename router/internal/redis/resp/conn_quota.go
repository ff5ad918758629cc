package resp

import "github.com/miruvor/miruvor/router/internal/tenant/guard"

// batchGrowth ends a batch before its writes would together exceed a quota of storage by much.
type batchGrowth struct{ sum guard.PipelineGrowth }

// admits counts a command's writes, and reports whether the command may join the batch. The first command of a batch
// always may. The writes of a job are not known yet, so they are not counted.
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
