package resp

import (
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// This file has the commands about scripts. Package eval runs and caches the scripts.

func evalCommands() []command {
	rows := []command{
		{Row: commands.Row{Name: "eval", Since: "2.6.0", Summary: "Run a Lua script"}},
		{Row: commands.Row{Name: "evalsha", Since: "2.6.0", Summary: "Run a stored script"}, bySHA: true},
		{Row: commands.Row{Name: "eval_ro", Since: "7.0.0", Flags: "readonly ", Summary: "Run a Lua script that only reads"}},
		{Row: commands.Row{Name: "evalsha_ro", Since: "7.0.0", Flags: "readonly ", Summary: "Run a stored script that only reads"}, bySHA: true},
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

// parseEval parses an EVAL or EVALSHA, whose script starts in the given database. It returns the call or the error
// reply.
func (c *conn) parseEval(in invocation, db *commands.Database) (call *eval.Call, err error) {
	call, err = c.jobs.ParseCall(eval.Request{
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
			alone: runScriptFlush, adminOnly: true,
		},
		{
			Row: commands.Row{
				Name: "kill", Arity: 2, Flags: "noscript allow_busy", Tips: "request_policy:all_shards response_policy:one_succeeded",
				Summary: "Stop the slow scripts of this router",
			},
			// Only administrators may run SCRIPT KILL, because it affects the scripts of other users.
			alone: runScriptKill, adminOnly: true,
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

// functionCommand returns FUNCTION, which answers like a Redis that has no functions loaded. Test harnesses send
// FUNCTION FLUSH to reset a server.
func functionCommand() command {
	subs := []command{
		{
			Row: commands.Row{
				Name: "flush", Arity: -2, Flags: "write noscript", Tips: "request_policy:all_shards response_policy:all_succeeded",
				Summary: "Do nothing",
			},
			local: func(_ *conn, w *wire.Writer, _ [][]byte) { w.OK() },
		},
		{
			Row: commands.Row{
				Name: "list", Arity: -2, Flags: "noscript", Tips: "nondeterministic_output_order",
				Summary: "Get an empty list",
			},
			local: func(_ *conn, w *wire.Writer, _ [][]byte) { w.Array(0) },
		},
		{
			Row: commands.Row{Name: "help", Arity: 2, Flags: "loading stale", Summary: "List the subcommands"},
			local: help("FUNCTION",
				"FLUSH", "Do nothing.", "LIST", "Get an empty list. Functions are not supported: use SCRIPT LOAD and EVALSHA."),
		},
	}
	for i := range subs {
		sub := &subs[i]
		sub.Name = "function|" + sub.Name
		sub.Group = "scripting"
		sub.Categories = "scripting"
		sub.Since = "7.0.0"
		sub.Complexity = "O(1)"
	}
	subs[0].Categories = "write scripting"
	return command{Row: commands.Row{
		Name: "function", Arity: -2, Group: "scripting", Since: "7.0.0", Complexity: "O(1)", Summary: "Report that there are no functions",
	}, subs: subs}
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

func runScriptFlush(c *conn, w *wire.Writer, args [][]byte) {
	if len(args) > 3 || (len(args) == 3 && wire.Lower(args[2]) != "async" && wire.Lower(args[2]) != "sync") {
		w.Fail("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
		return
	}
	c.server.evaluator.Flush()
	c.caller.Audit("script|flush", "", nil)
	w.OK()
}

func runScriptKill(c *conn, w *wire.Writer, _ [][]byte) {
	killed := c.server.evaluator.KillSlow()
	if !killed {
		w.Fail("NOTBUSY No scripts in execution right now.")
		return
	}
	c.caller.Audit("script|kill", "", nil)
	w.OK()
}
