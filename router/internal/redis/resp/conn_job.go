package resp

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/router/internal/redis/execute"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/partition"
)

// planJob returns the plan of a command that runs as a job of package eval.
func (c *conn) planJob(j *eval.Job, reply commands.Reply) commandPlan {
	return commandPlan{requests: []commands.KeyRequest{j.Request()}, job: j, reply: reply}
}

// describeTo tells a job the name and the size of its command, when the job joins a batch.
func (c *call) describeTo(j *eval.Job) {
	j.SetCommandBytes(c.held)
	if c.cmd != nil {
		j.SetName(c.cmd.Name)
	}
}

func (b *batch) startJob(j *optimistic.Job) {
	switch {
	case b.dropsJobs:
		j.Done(errClientGone)
	case b.order.jobInDoubt.Load():
		j.Done(errNotRun)
	default:
		if b.order.on && b.used > 1 {
			b.order.fence(j)
		}
		b.executor.Start(b.client, execute.Command{Function: j})
	}
}

// yieldToScripts gives scripts time to commit after they have had repeated conflicts. Such scripts claim the
// partition hashes of their keys. If the batch writes to a hash that its user has claimed, the method waits briefly. It waits only once
// for the whole batch.
func (c *conn) yieldToScripts() {
	if !c.server.runner.HasClaims() {
		return
	}
	var written [][]byte
	for _, s := range c.batch.slots[:c.batch.used] {
		if s.Write {
			written = slices.AppendSeq(written, s.keys())
		}
	}
	c.server.runner.Yield(c.caller.Name(), written...)
}

// kindInScript returns the category that tells package eval how to execute the command when a script calls it.
func (c *command) kindInScript() eval.Kind {
	switch {
	case c.selects:
		return eval.Selecting
	case c.lists != nil:
		return eval.Listing
	case c.preview != nil:
		return eval.Publishing
	case c.Plan != nil:
		return eval.Planned
	case c.local != nil && !c.HasFlag("noscript"):
		return eval.Local
	}
	return eval.Forbidden
}

func (in invocation) inJob() eval.Invocation {
	return eval.Invocation{Command: &in.cmd.inJob, Args: in.args}
}

func (t *table) invocationOf(in eval.Invocation) invocation {
	return invocation{t.rows[in.Command.Index], in.Args}
}

// jobConn is the part of a connection that its jobs use. It implements eval.Conn, which documents the methods.
type jobConn struct {
	conn *conn
	// database is the database that was selected when the client sent the jobs.
	database *commands.Database
}

func (jc jobConn) Find(args [][]byte) (*eval.Command, error) {
	cmd, err := jc.conn.server.table.find(args)
	if err != nil {
		return nil, err
	}
	return &cmd.inJob, nil
}

func (jc jobConn) row(cmd *eval.Command) *command { return jc.conn.server.table.rows[cmd.Index] }

func (jc jobConn) Permit(in eval.Invocation, wait *guard.Wait) error {
	return jc.conn.permit(jc.database, jc.row(in.Command), in.Args, wait)
}

func (jc jobConn) PermitCommand(cmd *eval.Command) string { return jc.conn.permitCommand(jc.row(cmd)) }

func (jc jobConn) Run(w *wire.Writer, in eval.Invocation) {
	jc.conn.server.table.invocationOf(in).run(jc.conn, w)
}

func (jc jobConn) Preview(w *wire.Writer, in eval.Invocation) {
	jc.row(in.Command).preview(jc.conn, w, in.Args)
}

func (jc jobConn) List(j *eval.Job, db *commands.Database, w *wire.Writer, in eval.Invocation) (refusal string, err error) {
	l := &listing{conn: jc.conn, database: db, name: in.Command.Name, job: j}
	// The job must be in one of the router's job queues before it scans. A job without declared keys joins a queue
	// only when it first uses a key, so read an arbitrary key.
	if !j.DeclaresKeys() {
		_, l.err = j.Tx().Do(&kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: db.Key([]byte{0}), OmitValue: true}}})
	}
	if l.err == nil {
		jc.row(in.Command).lists(l, w, in.Args)
	}
	if l.err == nil && l.effect != nil {
		l.err = j.NoteEffect(jc.row(in.Command).audit, l.effect.Target)
	}
	return l.refusal, l.err
}

func (jc jobConn) EnterHash(home, hash partition.Hash) error {
	b := jc.conn.batch
	// A job runs either in the batch or in a chain, which executes its commands strictly in order. If the batch is
	// empty, this job is in a chain. There it cannot overtake another command, so it may use any partition hash.
	if b.empty() {
		return nil
	}
	return b.owners.enter(b.slots[:b.used], home, hash)
}

func (jc jobConn) EnterAllHashes(home partition.Hash) error {
	if b := jc.conn.batch; hasOtherHash(b.slots[:b.used], home) {
		return errOutOfOrder
	}
	return nil
}

func (jc jobConn) Monitored(cmd *eval.Command) bool {
	return jc.conn.meter.monitors.Load() != nil && !cmd.HasFlag("admin")
}

func (jc jobConn) MonitorLine(db *commands.Database, in eval.Invocation, inScript bool) eval.MonitorLine {
	c, client := jc.conn, "lua"
	if !inScript {
		client = c.net.RemoteAddr().String()
	}
	return newMonitorLine(c.namespace, db, client, c.server.table.invocationOf(in))
}

func (jc jobConn) Report(a *eval.Activity, discarded bool) {
	jc.conn.countRefusalInJob(a)
	jc.conn.noteWaitsOfJob(a)
	to := jc.conn.meter.activity
	to.lookups.add(a.Lookups)
	for _, counts := range a.Calls {
		total := &to.commands[counts.Index]
		total.calls.Add(int64(counts.Calls))
		if counts.Rejected+counts.Failed > 0 {
			total.rejected.Add(int64(counts.Rejected))
			total.failed.Add(int64(counts.Failed))
		}
	}
	monitors := to.monitors.Load()
	if monitors == nil || discarded {
		return
	}
	lines := make([]*monitorLine, len(a.Lines))
	for i, line := range a.Lines {
		lines[i] = line.(*monitorLine)
	}
	for _, m := range *monitors {
		m.add(a.SkippedLines, lines...)
	}
}
