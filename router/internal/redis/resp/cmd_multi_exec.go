package resp

import (
	"fmt"
	"maps"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/router/internal/redis/execute"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
	"github.com/miruvor/miruvor/shard/write/layout"
)

// execution describes how one EXEC will run. Usually its commands are sent as one Txn request, which needs no retries
// after conflicts. In two cases they run as a job instead:
//   - A command, such as a script, cannot be part of a Txn.
//   - A command is known to risk a limit, such as the maximum value size. If it meets one, the whole EXEC must write
//     nothing (X31).
type execution struct {
	eval.Transaction
	database *commands.Database // the database in which the next queued command is planned
	needJob  bool
	// libraries is nil until a FUNCTION command has been planned.
	libraries *eval.LibraryEdit
	// requestBytes is the size of the planned requests.
	requestBytes int
	// local is set if a queued command, such as SELECT, may change the connection's state. The EXEC must then finish
	// before the next command is parsed.
	local bool
}

// runExec serves EXEC. As in Redis, MONITOR shows the transaction's commands first and then the EXEC.
func runExec(c *conn, q wire.Command) {
	c.startExec(q)
	if c.meter.monitors.Load() != nil {
		c.executeBatch()
		c.feedMonitors(c.database, invocation{c.last.Load(), q.Args})
	}
}

func (c *conn) startExec(q wire.Command) {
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
		c.tx = transaction{} // Clear c.tx without releasing tx.bytes. The batch releases them after EXEC's reply.
		x := &execution{database: c.database}
		x.Watched = slices.Collect(maps.Values(tx.watched))
		c.addPlan(x.plan(c, tx.queue), tx.bytes)
		if x.local {
			c.executeBatch()
		}
	}
	c.endTransaction()
}

func (x *execution) plan(c *conn, queue []invocation) commandPlan {
	for _, compare := range x.Watched {
		x.Keys = append(x.Keys, compare.Key)
	}
	monitored := c.meter.monitors.Load() != nil
	for _, in := range queue {
		// Check the permissions again, because they may have changed since the command was queued.
		if err := c.permit(c.database, in.cmd, in.args, c.batchWait()); err != nil {
			return commandPlan{reply: commands.Refuses(fmt.Errorf("%s%w", eval.AbortedBecause, err))}
		}
		if monitored {
			x.Monitored = append(x.Monitored, eval.MonitoredStep{Invocation: in.inJob(), Database: x.database})
		}
		x.Steps = append(x.Steps, x.planStep(c, in))
	}
	c.caller.NoteKeys(layout.Multis, x.Keys)
	x.local = x.local || x.database.DB != c.database.DB
	x.needJob = x.needJob || (!c.server.config.SplitMulti && x.RereadsString())
	form := c.server.executor.FormOfExec(execute.Exec{
		Keys: x.Keys, Bytes: x.requestBytes, Watches: len(x.Watched) > 0, NeedsFunction: x.needJob, MayPartlyFail: x.MayPartlyFail(),
	})
	if form != execute.Function {
		return x.asTxns(c, form == execute.TxnOverAnyKeys)
	}
	if !x.needJob && x.requestBytes <= execute.MaxTxnBytes && x.tryAppends(c) {
		// The reply is already written. This empty plan only releases the memory of the queued commands.
		return commandPlan{reply: func(*wire.Writer, []*kvpb.Response) {}}
	}
	return c.planJob(c.jobs.TransactionJob(&x.Transaction))
}

func (x *execution) planStep(c *conn, in invocation) (s eval.Step) {
	switch {
	case in.cmd.Plan != nil:
		planner := &commands.Planner{Caller: c.caller, Database: x.database}
		s = eval.PlanStep(planner, in.inJob())
		x.needJob = x.needJob || planner.NeedsJob
		for _, req := range s.Requests {
			x.Keys = req.AppendKeys(x.Keys)
			x.requestBytes += req.Request.SizeVT()
			x.needJob = x.needJob || req.Derive != nil || req.Request.GetBatchWrite() != nil || req.Request.GetTxn() != nil
		}
		if c.tracker != nil {
			s.Reply = c.track(in.cmd, s.Requests, s.Reply)
		}
	case in.cmd.selects:
		s = x.planSelect(c, in)
	case in.cmd.lists != nil:
		s = eval.ListingStep(in.inJob(), x.database, c.writer.Proto)
		x.needJob = true
	case in.cmd.configure != nil:
		s.Reply = commands.OKUnless(in.cmd.configure(c, in.args))
	case in.cmd.callsFunction, in.cmd.changesLibraries != nil, in.cmd.readsLibraries != nil:
		s = x.planFunctionStep(c, in)
	case in.cmd.runsScript:
		call, err := c.parseEval(in, x.database)
		if err != nil {
			return eval.RefusedStep(err, script.IsCompileError(err))
		}
		s = eval.ScriptStep(call)
		x.needJob = true
	default:
		if in.cmd.loadsScript { // Cache the script now, so that a later EVALSHA in this transaction finds it.
			// Ignore a compile error here. SCRIPT LOAD reports it when it runs.
			_ = c.server.evaluator.Compile(c.caller.Owner(), in.args[2])
		}
		s.Reply = func(w *wire.Writer, _ []*kvpb.Response) { in.run(c, w) }
		s.Publishes = in.cmd.preview != nil
		x.local = x.local || in.cmd.alone != nil
	}
	return s
}

// run runs a command that the connection serves itself, instead of planning requests for it.
func (in invocation) run(c *conn, w *wire.Writer) {
	switch {
	case in.cmd.local != nil:
		in.cmd.local(c, w, in.args)
	case in.cmd.lists != nil:
		l := &listing{conn: c, database: c.database, name: in.cmd.Name}
		in.cmd.lists(l, w, in.args)
		c.caller.Audit(in.cmd.audit, l.effect)
	default:
		in.cmd.alone(c, w, in.args)
	}
}

// asTxns converts the EXEC into Txn requests. If anyKeys is true, a single Txn holds all keys. Otherwise each
// partition hash gets its own Txn, and there can be several only if Config.SplitMulti is set.
func (x *execution) asTxns(c *conn, anyKeys bool) commandPlan {
	var txns []commands.KeyRequest
	index := map[partition.Hash]int{}
	publishes := slices.ContainsFunc(x.Steps, func(s eval.Step) bool { return s.Publishes })
	txnOf := func(key []byte) int {
		var hash partition.Hash
		if !anyKeys {
			hash = partition.Of(key)
		}
		if _, ok := index[hash]; !ok {
			index[hash] = len(txns)
			txn := commands.TxnRequest(key, &kvpb.TxnRequest{Compare: x.Watched, NonAtomic: true, StopAtLimit: true})
			txn.AnyKeys, txn.Exec, txn.Publishes = anyKeys, true, publishes
			txns = append(txns, txn)
		}
		return index[hash]
	}
	if len(x.Watched) > 0 {
		txnOf(x.Watched[0].Key)
	}
	type position struct {
		txn, op  int
		response **kvpb.Response
	}
	positions := make([]position, 0, len(x.Keys))
	for i := range x.Steps {
		s := &x.Steps[i]
		s.Responses = make([]*kvpb.Response, len(s.Requests))
		for j, req := range s.Requests {
			s.Responses[j] = req.Known
			if req.Known == nil {
				n := txnOf(req.Key)
				txn := txns[n].Request.GetTxn()
				positions = append(positions, position{n, len(txn.ThenOps), &s.Responses[j]})
				txn.ThenOps = append(txn.ThenOps, write.ToTxn(req.Request))
				txns[n].Write = txns[n].Write || req.Write
				txns[n].Ops = txns[n].Ops || req.Ops
			}
		}
	}
	r := func(w *wire.Writer, results []*kvpb.Response) {
		d := commands.Failure(results)
		if len(results) == 0 || slices.ContainsFunc(results, mayHaveRun) {
			for _, s := range x.Monitored {
				c.feedMonitors(s.Database, c.server.table.invocationOf(s.Invocation))
			}
		}
		if d != nil && len(results) == 1 {
			w.Refuse(errOfExec(d))
			return
		}
		unchanged := len(x.Watched) == 0 || results[0].GetTxn().GetSucceeded()
		for _, p := range positions {
			*p.response = results[p.txn]
			if results[p.txn].GetTxn().GetSucceeded() {
				*p.response = write.FromTxn(results[p.txn].GetTxn().Answers[p.op])
			}
		}
		x.Reply(w, unchanged)
	}
	return commandPlan{requests: txns, reply: r, publishes: publishes}
}

// errOfExec returns the reply to an EXEC whose only Txn has failed.
func errOfExec(d *kvpb.ErrorDetail) error {
	if d.Reason == kvpb.Reason_REASON_TOO_LARGE && d.Kind == kvpb.Kind_KIND_REFUSED {
		return eval.Aborted(commands.ErrorOf(d))
	}
	return commands.ErrorOf(d)
}

// mayHaveRun reports whether the commands of a Txn may have taken effect. It returns false only if the Txn was
// refused, or if a watched key had changed.
func mayHaveRun(result *kvpb.Response) bool {
	if d := result.GetError(); d != nil {
		return d.Kind != kvpb.Kind_KIND_REFUSED
	}
	return result.GetTxn().GetSucceeded()
}
