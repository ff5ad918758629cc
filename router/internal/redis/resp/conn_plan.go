package resp

import (
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/router/internal/redis/execute"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// commandPlan is a command that is ready to join a batch.
type commandPlan struct {
	requests []commands.KeyRequest
	job      *eval.Job // if set, this job runs instead of the plan's only request, which is a placeholder
	group    *keyGroup // if set, the requests take effect together
	reply    commands.Reply
	// publishes is set if writing the reply publishes a message.
	publishes bool
}

// addReply puts a command without requests into the batch.
func (c *conn) addReply(r commands.Reply, held int) { c.addPlan(commandPlan{reply: r}, held) }

// addPlan puts a command into the batch or the chain. If the command could overtake an earlier command there, the
// earlier commands are executed first.
func (c *conn) addPlan(p commandPlan, held int) {
	next := call{cmd: c.last.Load(), reply: p.reply, refs: len(p.requests), held: held, publishes: p.publishes}
	if c.chain.collecting && c.chain.add(p, next) || c.batch.add(p, next) {
		return
	}
	chains := c.chain.follows(&p)
	c.executeBatch()
	if chains {
		c.chain.begin()
	}
	if !c.chain.collecting || !c.chain.add(p, next) {
		c.batch.add(p, next)
	}
}

// executeBatch runs all commands that the connection has collected in c.chain and c.batch, and writes their replies.
func (c *conn) executeBatch() {
	if c.chain.collecting {
		c.chain.execute()
	}
	c.quotaWait = guard.Wait{}
	if !c.batch.empty() {
		c.batch.dropsJobs = c.batch.tags.hasJobs && c.jobWait.clientIsGone(c)
		c.yieldToScripts()
		c.batch.execute(&c.writer)
	}
}

// batchRequest is one request of a commandPlan.
type batchRequest struct {
	commands.KeyRequest
	job   *eval.Job
	group *keyGroup
}

func (p *commandPlan) request(i int) batchRequest { return batchRequest{p.requests[i], p.job, p.group} }

// command returns the slot's request as an execute.Command. If the slot belongs to an atomic command such as MSET,
// the result includes the requests of all that command's slots.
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
