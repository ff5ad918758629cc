package resp

import (
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// This file has the commands about scripts. Package eval runs and caches the scripts.

const errNotBusy = "NOTBUSY No scripts in execution right now."

func evalCommands() []command {
	rows := []command{
		{Row: commands.Row{Name: "eval", Since: "2.6.0", Summary: "Run a Lua script"}},
		{Row: commands.Row{Name: "evalsha", Since: "2.6.0", Summary: "Run a stored script"}, bySHA: true},
		{Row: commands.Row{Name: "eval_ro", Since: "7.0.0", Flags: "readonly ", Summary: "Run a Lua script that only reads"}},
		{Row: commands.Row{Name: "evalsha_ro", Since: "7.0.0", Flags: "readonly ", Summary: "Run a stored script that only reads"}, bySHA: true},
		{Row: commands.Row{Name: "fcall", Since: "7.0.0", Summary: "Call a function"}, callsFunction: true},
		{Row: commands.Row{Name: "fcall_ro", Since: "7.0.0", Flags: "readonly ", Summary: "Call a function that only reads"}, callsFunction: true},
	}
	for i := range rows {
		row := &rows[i]
		row.Arity = -3
		row.Keys = commands.NumKeysAt(2)
		row.runsScript = true
		row.Flags += "noscript stale skip_monitor no_mandatory_keys movablekeys"
		row.Group = "scripting"
		row.Categories = "scripting"
		row.Complexity = "Depends on the script."
		row.control = func(c *conn, q wire.Command) { runEval(c, row, q) }
	}
	return rows
}

func runEval(c *conn, cmd *command, q wire.Command) {
	call, err := c.parseEval(invocation{cmd, q.Args}, c.database)
	if err == nil && cmd.callsFunction {
		_, err = c.bind(call)
	}
	if err != nil {
		c.addReply(commands.Refuses(err), q.Bytes)
		return
	}
	if c.batch.tags.unclassified == call.Script() {
		// This router has never run the script, and its first call is waiting in the batch. Run that call now, to
		// learn which keys the script uses. The keys decide whether further calls may run concurrently with other
		// commands.
		c.executeBatch()
	}
	c.addPlan(c.planJob(c.jobs.ScriptJob(call)), q.Bytes)
}

// parseEval parses an EVAL, EVALSHA or FCALL, whose script starts in the given database. It returns the call or the
// error reply.
func (c *conn) parseEval(in invocation, db *commands.Database) (call *eval.Call, err error) {
	parse := (*eval.Session).ParseCall
	if in.cmd.callsFunction {
		parse = (*eval.Session).ParseFunctionCall
	}
	call, err = parse(c.jobs, eval.Request{
		Args: in.args, BySHA: in.cmd.bySHA, ReadOnly: in.cmd.HasFlag("readonly"), Database: db, Proto: c.writer.Proto,
	})
	if err == nil && c.tracker != nil {
		call.SetTracker(c.newScriptTracking())
	}
	return call, err
}

func scriptCommand() command {
	const everywhere = "request_policy:all_nodes response_policy:all_succeeded"
	subs := []command{
		{
			Row: commands.Row{
				Name: "load", Arity: 3, Flags: "noscript stale", Tips: everywhere,
				Summary: "Store a script for all routers",
			},
			alone: runScriptLoad, loadsScript: true,
		},
		{
			Row: commands.Row{
				Name: "exists", Arity: -3, Flags: "noscript", Tips: "request_policy:all_shards response_policy:agg_logical_and",
				Summary: "See whether scripts are stored",
			},
			alone: runScriptExists,
		},
		{
			Row: commands.Row{
				Name: "flush", Arity: -2, Flags: "noscript", Tips: everywhere,
				Summary: "Remove all stored scripts",
			},
			// Only administrators may run SCRIPT FLUSH, because it affects the scripts of other users.
			administers: runScriptFlush, adminOnly: true,
		},
		{
			Row: commands.Row{
				Name: "kill", Arity: 2, Flags: "noscript allow_busy", Tips: "request_policy:all_shards response_policy:one_succeeded",
				Summary: "Stop the slow scripts of this router",
			},
			// Only administrators may run SCRIPT KILL, because it affects the scripts of other users.
			administers: runScriptKill, adminOnly: true,
		},
		{
			Row: commands.Row{Name: "help", Arity: 2, Flags: "loading stale", Summary: "List the subcommands"},
			local: help("SCRIPT",
				"EXISTS <sha1> [<sha1> ...]", "See whether scripts are stored.", "FLUSH [ASYNC|SYNC]", "Remove all stored scripts.",
				"KILL", "Stop the slow scripts of this router.", "LOAD <script>", "Store a script for all routers."),
		},
	}
	for i := range subs {
		sub := &subs[i]
		sub.Name = "script|" + sub.Name
		sub.Group = "scripting"
		sub.Categories = "scripting"
		sub.Since = "2.6.0"
		sub.Complexity = "O(N) where N is the number of scripts concerned"
	}
	return command{
		Row:  commands.Row{Name: "script", Arity: -2, Group: "scripting", Since: "2.6.0", Complexity: "Depends on subcommand.", Summary: "Commands about scripts"},
		subs: subs,
	}
}

func runScriptLoad(c *conn, w *wire.Writer, args [][]byte) {
	sha, err := c.server.evaluator.Load(c.caller.Owner(), args[2])
	if err != nil {
		w.Refuse(err)
		return
	}
	w.Text(sha)
}

func runScriptExists(c *conn, w *wire.Writer, args [][]byte) {
	w.Array(len(args) - 2)
	for _, sha := range args[2:] {
		w.Truth(c.server.evaluator.Exists(sha))
	}
}

func runScriptFlush(c *conn, w *wire.Writer, args [][]byte) *guard.Effect {
	if len(args) > 3 || (len(args) == 3 && wire.Lower(args[2]) != "async" && wire.Lower(args[2]) != "sync") {
		w.Fail("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
		return nil
	}
	c.server.evaluator.Flush()
	w.OK()
	return &guard.Effect{}
}

func runScriptKill(c *conn, w *wire.Writer, _ [][]byte) *guard.Effect {
	killed := c.server.evaluator.KillSlow()
	if !killed {
		w.Fail(errNotBusy)
		return nil
	}
	w.OK()
	return &guard.Effect{}
}
