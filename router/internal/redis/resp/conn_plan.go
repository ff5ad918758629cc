package resp

import (
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/router/internal/redis/execute"
)

// commandPlan is a command that is ready to join a batch.
type commandPlan struct {
	requests []commands.KeyRequest
	job      *eval.Job // if set, it runs in place of the only request
	group    *keyGroup // if set, the requests take effect together
	reply    commands.Reply
}

// batchRequest is one request of a commandPlan.
type batchRequest struct {
	commands.KeyRequest
	job   *eval.Job
	group *keyGroup
}

func (p *commandPlan) request(i int) batchRequest { return batchRequest{p.requests[i], p.job, p.group} }

// command describes the slot to the executor, together with the others of its group.
func (s *slot) command(needsVersions bool) execute.Command {
	switch {
	case s.job != nil:
		return execute.Command{Function: s.job.Prepare(s.respond)}
	case s.group != nil:
		requests := make([]execute.Request, len(s.group.slots))
		for i, member := range s.group.slots {
			requests[i] = member.request()
		}
		return execute.Command{Atomic: requests}
	}
	return execute.Command{
		Request: s.request(), AnyKeys: s.AnyKeys, SharedRead: s.reads != nil, WritesOps: s.Ops && s.Write, NeedsVersions: needsVersions,
	}
}

func (s *slot) request() execute.Request {
	return execute.Request{Request: s.Request, Known: s.Known, Respond: s.respond}
}
