package resp

import (
	"cmp"
	"time"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
)

// This file finds a connection's refusals at limits that Redis lacks, and passes each to [refusals] once.

// countError is called for each error reply. A true refusal within a script is counted by countRefusalInJob.
func (c *conn) countError(reply string) {
	c.meter.fail(reply)
	if cmd := c.meter.replying; cmd != nil && cmd != c.meter.refusedJob && !c.writer.FromScript {
		c.countRefusal(cmd.Name, redislimit.Of(reply), reply)
	}
}

// countRejection is called for a command that does not run. An oversized command is skipped unread, so it has no name.
func (c *conn) countRejection(reply string) {
	name := others
	if cmd := c.meter.replying; cmd != nil {
		name = cmd.Name
	}
	c.countRefusal(name, redislimit.Of(reply), reply)
}

// countDisguisedRefusal is called when the planner has refused a command. Only the planner knows whether an error in
// the words of Redis stands for a limit.
func (c *conn) countDisguisedRefusal(cmd *command) {
	if p := &c.planner; p.OverLimit {
		c.countRefusal(cmd.Name, redislimit.Behind(p.Refusal), p.Refusal)
	}
}

// countRefusalInJob is called before a job's reply, which need not show the refusal: a script may have caught it.
func (c *conn) countRefusalInJob(a *eval.Activity) {
	job := c.meter.replying
	if a.Refusal == "" || job == nil {
		return
	}
	limit := cmp.Or(redislimit.Of(a.Refusal), redislimit.Behind(a.Refusal))
	if limit == "" {
		return
	}
	name := job.Name
	if a.RefusedCall != nil {
		name = a.RefusedCall.Name + " in a script"
	}
	c.countRefusal(name, limit, a.Refusal)
	c.meter.refusedJob = job
}

func (c *conn) countRefusal(command string, limit redislimit.Limit, reply string) {
	if limit == "" {
		return
	}
	// The connection enters its namespace only when it admits a command.
	n, _ := c.caller.Namespace()
	c.server.refusals.add(refusalKind{n.Name, command, limit}, reply, time.Now())
}
