package resp

import (
	"time"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/router/internal/redis/execute"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// commandPlan is a command that is ready to join a batch.
type commandPlan struct {
	requests []commands.KeyRequest
	// job is set if the command runs as a job. The slice "requests" then holds a single placeholder, which is not
	// sent to a store.
	job   *eval.Job
	group *keyGroup // if set, the requests take effect together
	reply commands.Reply
	// publishes is set for a command such as PUBLISH, whose reply function also sends the Pub/Sub message.
	publishes bool
}

// addReply queues the reply to a command that needs no request to a store. The reply is written after those of the
// earlier commands.
func (c *conn) addReply(r commands.Reply, held int) { c.addPlan(commandPlan{reply: r}, held) }

// addPlan queues a command for execution. The command normally goes to c.batch. It goes to c.chain while the
// connection collects commands in order to run them all as jobs. If the command could overtake one that is already
// queued, the queued commands are executed first.
func (c *conn) addPlan(p commandPlan, held int) {
	next := call{cmd: c.last.Load(), reply: p.reply, refs: len(p.requests), held: held, publishes: p.publishes, delay: c.quotaDelay.take()}
	if (c.chain.collecting && c.chain.add(p, next)) || c.batch.add(p, next) {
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

// executeBatch runs all pipelined commands that the connection has collected, and writes their replies. The commands
// are in c.batch, or in c.chain if they were collected to run as jobs.
func (c *conn) executeBatch() {
	c.slowPart.Store(nil)
	if c.chain.collecting {
		c.chain.execute()
	}
	c.quotaWait = guard.Wait{}
	if !c.batch.empty() {
		c.batch.dropsJobs = c.batch.tags.hasJobs && c.jobWait.clientIsGone(c)
		c.yieldToScripts()
		c.batch.execute(&c.writer)
	}
	c.catalogAfter = time.Time{}
}

// batchRequest is one store request of a command. The field "job" is set if the command runs as a job. The field
// "group" is set if the command's requests must take effect atomically.
type batchRequest struct {
	commands.KeyRequest
	job   *eval.Job
	group *keyGroup
}

func (p *commandPlan) request(i int) batchRequest { return batchRequest{p.requests[i], p.job, p.group} }

// command converts the request in s to an execute.Command. If the request is part of an atomic command such as MSET,
// the result includes all requests of that command.
func (s *slot) command() execute.Command {
	if s.group != nil {
		requests := make([]execute.Request, len(s.group.slots))
		for i, member := range s.group.slots {
			requests[i] = member.request()
		}
		return execute.Command{Atomic: requests}
	}
	return execute.Command{
		Request: s.request(), AnyKeys: s.AnyKeys, SharedRead: s.reads != nil, WritesOps: s.Ops && s.Write,
		MayReadMuch: s.Ops && !s.Write && (s.MayExceed || s.WholeTag), Exec: s.Exec, Publishes: s.Publishes, Merged: s.merged != nil,
	}
}

func (s *slot) request() execute.Request {
	return execute.Request{Request: s.Request, Known: s.Known, Respond: s.respond}
}
