package resp

import (
	"time"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
)

// This file finds a connection's refusals at limits that Redis lacks, and passes each to [refusals] once.

// countLimitReply is called for each error reply that names a limit. A refusal within a job is counted by
// countRefusalInJob.
func (c *conn) countLimitReply(refusal error) {
	if cmd := c.meter.replying; cmd != nil && cmd != c.meter.refusedJob {
		c.countRefusal(cmd.Name, refusal)
	}
}

// countRejection is called for a command that does not run. An oversized command is skipped unread, so it has no name.
func (c *conn) countRejection(why error) {
	name := others
	if cmd := c.meter.replying; cmd != nil {
		name = cmd.Name
	}
	c.countRefusal(name, why)
}

// countRefusalInJob is called before a job's reply, which need not show the refusal: a script may have caught it.
func (c *conn) countRefusalInJob(a *eval.Activity) {
	job := c.meter.replying
	if a.Refusal == nil || job == nil || redislimit.Of(a.Refusal) == "" {
		return
	}
	name := job.Name
	if a.RefusedCall != nil {
		name = a.RefusedCall.Name + " in a script"
	}
	c.countRefusal(name, a.Refusal)
	c.meter.refusedJob = job
}

func (c *conn) countRefusal(command string, err error) {
	limit := redislimit.Of(err)
	if limit == "" {
		return
	}
	// The connection enters its namespace only when it admits a command.
	n, _ := c.caller.Namespace()
	c.server.refusals.add(refusalKind{n.Name, command, limit.Known()}, err.Error(), time.Now())
}
