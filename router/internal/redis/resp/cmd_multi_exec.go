package resp

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/execute"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// execution is the plan of one EXEC. Usually its commands become one Txn, which cannot conflict.
// With a command that a Txn cannot hold, such as a script, it becomes a job (script_job.go). So it does
// if a limit could refuse one command, because a Txn would still apply the others (X31).
type execution struct {
	watched  []*kvpb.Compare
	database *commands.Database // of the next step
	steps    []step
	keys     [][]byte // watched, or of requests
	needJob  bool
	local    bool // a step may change the connection
	// monitored has the command of each step, if the namespace has a monitor.
	monitored []monitoredStep
}

type monitoredStep struct {
	invocation
	database *commands.Database
}

// step is one command of an execution. One without requests runs when its reply is written:
// after the commit, and once.
type step struct {
	requests  []commands.KeyRequest
	script    *scriptCall
	listing   *queuedListing
	responses []*kvpb.Response
	reply     commands.Reply
	overLimit string // its error reply, if a limit has refused it when it was planned
	publishes bool
}

func refusedStep(errText string, overLimit bool) step {
	s := step{reply: commands.Fails(errText)}
	if overLimit {
		s.overLimit = errText
	}
	return s
}

func (s *step) hasEffects() bool {
	return s.publishes || slices.ContainsFunc(s.requests, func(req commands.KeyRequest) bool { return req.Write })
}

func (s *step) mayExceedLimits() bool {
	return s.overLimit != "" || slices.ContainsFunc(s.requests, func(req commands.KeyRequest) bool { return req.MayExceed })
}

// runExec shows monitors the commands that have run and then the EXEC, as Redis does.
func runExec(c *conn, q wire.Command) {
	startExec(c, q)
	if c.meter.monitors.Load() != nil {
		c.executeBatch()
		feedMonitors(c, c.database, invocation{c.last.Load(), q.Args})
	}
}

func startExec(c *conn, q wire.Command) {
	switch {
	case !c.tx.open:
		c.addReply(commands.Fails("ERR EXEC without MULTI"), q.Bytes)
		return
	case c.tx.aborted:
		c.addReply(commands.Fails(errAborted), q.Bytes)
	case c.tx.watchLost:
		c.addReply(func(w *wire.Writer, _ []*kvpb.Response) { w.NullArray() }, q.Bytes)
	default:
		tx := c.tx
		c.server.lasting.Release(tx.owner, tx.lasting)
		c.tx = transaction{} // the batch releases its bytes
		x := &execution{watched: slices.Collect(maps.Values(tx.watched)), database: c.database}
		c.addPlan(x.plan(c, tx.queue), tx.bytes)
		if x.local {
			c.executeBatch()
		}
	}
	c.endTransaction()
}

func (x *execution) plan(c *conn, queue []invocation) commandPlan {
	for _, compare := range x.watched {
		x.keys = append(x.keys, compare.Key)
	}
	monitored := c.meter.monitors.Load() != nil
	for _, in := range queue {
		if errText := c.permit(in.cmd, in.args); errText != "" { // rights may have changed
			return commandPlan{reply: commands.Fails(abortedBecause + errText)}
		}
		if monitored {
			x.monitored = append(x.monitored, monitoredStep{in, x.database})
		}
		x.steps = append(x.steps, x.planStep(c, in))
	}
	form := c.server.executor.FormOfExec(execute.Exec{Keys: x.keys, Watches: len(x.watched) > 0, NeedsFunction: x.needJob, MayBeCut: x.mayBeCut()})
	if form != execute.Function {
		return x.asTxns(c, form == execute.TxnOverAnyKeys)
	}
	if !x.needJob && x.tryAppends(c) {
		return commandPlan{reply: func(*wire.Writer, []*kvpb.Response) {}} // it only releases the queued commands
	}
	return x.asJob(c)
}

func (x *execution) planStep(c *conn, in invocation) (s step) {
	switch {
	case in.cmd.Plan != nil:
		s = in.plan(&commands.Planner{Caller: c.caller, Database: x.database})
		for _, req := range s.requests {
			x.keys = req.AppendKeys(x.keys)
			x.needJob = x.needJob || req.Derive != nil || req.Request.GetBatchWrite() != nil || req.Request.GetTxn() != nil
		}
		if c.tracker != nil {
			s.reply = c.track(in.cmd, s.requests, s.reply)
		}
	case in.cmd.selects:
		s = x.planSelect(c, in)
	case in.cmd.lists != nil:
		s.listing = &queuedListing{invocation: in, database: x.database, proto: c.writer.Proto}
		s.reply = s.listing.reply
		x.needJob = true
	case in.cmd.configure != nil:
		s.reply = commands.OKUnless(in.cmd.configure(c, in.args))
	case in.cmd.runsScript:
		call, errText := c.parseEval(in, x.database)
		if errText != "" {
			return refusedStep(errText, strings.HasPrefix(errText, script.NotCompiled))
		}
		s.script = call
		s.reply = call.reply
		x.needJob = true
	default:
		if in.cmd.loadsScript { // for an EVALSHA that follows
			_, _ = c.server.scripts.add(c.caller.Owner(), in.args[2], false) // the command itself reports an error
		}
		s.reply = func(w *wire.Writer, _ []*kvpb.Response) { in.run(c, w) }
		s.publishes = in.cmd.preview != nil
		x.local = true
	}
	return s
}

// mayBeCut reports whether one step may exceed a limit while another has effects.
func (x *execution) mayBeCut() bool {
	var effectsBefore, limitBefore bool
	for i := range x.steps {
		effects, limit := x.steps[i].hasEffects(), x.steps[i].mayExceedLimits()
		if effects && limitBefore || limit && effectsBefore {
			return true
		}
		effectsBefore = effectsBefore || effects
		limitBefore = limitBefore || limit
	}
	return false
}

// plan plans the command with a planner that has no requests.
func (in invocation) plan(p *commands.Planner) step {
	p.Name, p.Refusal = in.cmd.Name, ""
	r := in.cmd.Plan(p, in.args)
	if p.Refusal != "" {
		return refusedStep(p.Refusal, p.OverLimit)
	}
	return step{requests: p.Requests, reply: r}
}

// run runs a command that has no plan.
func (in invocation) run(c *conn, w *wire.Writer) {
	switch {
	case in.cmd.local != nil:
		in.cmd.local(c, w, in.args)
	case in.cmd.lists != nil:
		in.cmd.lists(&listing{conn: c, database: c.database, name: in.cmd.Name}, w, in.args)
	default:
		in.cmd.alone(c, w, in.args)
	}
}

// errCrossSlot refuses a transaction over several hashes below level.Transactions.
func errCrossSlot(keys [][]byte, maySplit bool) string {
	other := slices.IndexFunc(keys, func(key []byte) bool { return partition.Of(key) != partition.Of(keys[0]) })
	text := fmt.Sprintf("CROSSSLOT the keys %.64q and %.64q cannot be in one transaction; nothing was written: give them one {tag}", keys[0], keys[other])
	if maySplit {
		text += ", use a pipeline without MULTI, or start the router with --redis-split-multi"
	}
	return text + "; a higher feature level of the cluster allows any keys"
}

// asTxns makes one Txn over any keys, or else one for each hash. There are several only with
// Config.SplitMulti.
func (x *execution) asTxns(c *conn, anyKeys bool) commandPlan {
	var txns []commands.KeyRequest
	index := map[partition.Hash]int{}
	txnOf := func(key []byte) int {
		var hash partition.Hash
		if !anyKeys {
			hash = partition.Of(key)
		}
		if _, ok := index[hash]; !ok {
			index[hash] = len(txns)
			txns = append(txns, commands.TxnRequest(key, &kvpb.TxnRequest{Compare: x.watched, NonAtomic: true}))
			txns[index[hash]].AnyKeys = anyKeys
		}
		return index[hash]
	}
	if len(x.watched) > 0 {
		txnOf(x.watched[0].Key)
	}
	type position struct {
		txn, op  int
		response **kvpb.Response
	}
	positions := make([]position, 0, len(x.keys))
	for i := range x.steps {
		s := &x.steps[i]
		s.responses = make([]*kvpb.Response, len(s.requests))
		for j, req := range s.requests {
			s.responses[j] = req.Known
			if req.Known == nil {
				n := txnOf(req.Key)
				txn := txns[n].Request.GetTxn()
				positions = append(positions, position{n, len(txn.ThenOps), &s.responses[j]})
				txn.ThenOps = append(txn.ThenOps, write.ToTxn(req.Request))
				txns[n].Write = txns[n].Write || req.Write
				txns[n].Ops = txns[n].Ops || req.Ops
			}
		}
	}
	r := func(w *wire.Writer, results []*kvpb.Response) {
		d := commands.Failure(results)
		if reason := d.GetReason(); anyKeys && (reason == kvpb.Reason_REASON_CROSS_SHARD || reason == kvpb.Reason_REASON_UNIMPLEMENTED && !txns[0].Ops) {
			w.Fail(errCrossSlot(x.keys, len(x.watched) == 0))
			return
		}
		if len(results) == 0 || slices.ContainsFunc(results, mayHaveRun) {
			for _, s := range x.monitored {
				feedMonitors(c, s.database, s.invocation)
			}
		}
		if d != nil && len(results) == 1 {
			w.Fail(commands.TextOf(d))
			return
		}
		unchanged := len(x.watched) == 0 || results[0].GetTxn().GetSucceeded()
		for _, p := range positions {
			*p.response = results[p.txn]
			if results[p.txn].GetTxn().GetSucceeded() {
				*p.response = write.FromTxn(results[p.txn].GetTxn().Answers[p.op])
			}
		}
		x.reply(w, unchanged)
	}
	return commandPlan{requests: txns, reply: r}
}

// mayHaveRun is false for a Txn that was refused, or whose watched keys had changed.
func mayHaveRun(result *kvpb.Response) bool {
	if d := result.GetError(); d != nil {
		return d.Kind != kvpb.Kind_KIND_REFUSED
	}
	return result.GetTxn().GetSucceeded()
}

func (x *execution) asJob(c *conn) commandPlan {
	keys, unchanged := x.keys, false
	for _, s := range x.steps {
		if s.script != nil {
			keys = append(keys, s.script.fullKeys...)
		}
	}
	p := c.planJob(keys, x.steps, func(j *job) (err error) {
		unchanged, err = j.tx.Holds(x.watched)
		if !unchanged {
			return err
		}
		return x.runSteps(j)
	}, func(w *wire.Writer, _ []*kvpb.Response) { x.reply(w, unchanged) })
	p.job.isExec = true
	return p
}

func (x *execution) runSteps(j *job) error {
	for i := range x.steps {
		if x.monitored != nil {
			j.called.show(j.conn, x.monitored[i].database, j.conn.net.RemoteAddr().String(), x.monitored[i].invocation)
		}
		s := &x.steps[i]
		if err := j.runStep(s); err != nil {
			return err
		}
		j.limits.publishes = j.limits.publishes || s.publishes
		if err := j.checkLimits(); err != nil {
			return err
		}
	}
	return nil
}

// reply writes the replies of all steps, or nil if a watched key has changed.
func (x *execution) reply(w *wire.Writer, unchanged bool) {
	if !unchanged {
		w.NullArray()
		return
	}
	w.Array(len(x.steps))
	for _, s := range x.steps {
		s.reply(w, s.responses)
	}
}
