package resp

import "time"

func scriptCommand() command {
	const everywhere = "request_policy:all_nodes response_policy:all_succeeded"
	subs := []command{
		{
			name: "load", arity: 3, flags: "noscript stale", tips: everywhere,
			summary: "Store a script for all routers", alone: runScriptLoad, loadsScript: true,
		},
		{
			name: "exists", arity: -3, flags: "noscript", tips: "request_policy:all_shards response_policy:agg_logical_and",
			summary: "See whether scripts are stored", alone: runScriptExists,
		},
		{
			name: "flush", arity: -2, flags: "noscript", tips: everywhere,
			summary: "Remove all stored scripts", alone: runScriptFlush, adminOnly: true, // it affects other users
		},
		{
			name: "kill", arity: 2, flags: "noscript allow_busy", tips: "request_policy:all_shards response_policy:one_succeeded",
			summary: "Stop the slow scripts of this router", alone: runScriptKill, adminOnly: true, // it affects other users
		},
		{name: "help", arity: 2, flags: "loading stale", summary: "List the subcommands", local: help("SCRIPT",
			"EXISTS <sha1> [<sha1> ...]", "See whether scripts are stored.", "FLUSH [ASYNC|SYNC]", "Remove all stored scripts.",
			"KILL", "Stop the slow scripts of this router.", "LOAD <script>", "Store a script for all routers.")},
	}
	for i := range subs {
		sub := &subs[i]
		sub.name = "script|" + sub.name
		sub.group = "scripting"
		sub.categories = "scripting"
		sub.since = "2.6.0"
		sub.complexity = "O(N) where N is the number of scripts concerned"
	}
	return command{
		name: "script", arity: -2, group: "scripting", since: "2.6.0", complexity: "Depends on subcommand.", summary: "Commands about scripts", subs: subs,
	}
}

// functionCommand answers like a Redis without functions. Test harnesses flush them to reset a server.
func functionCommand() command {
	subs := []command{
		{
			name: "flush", arity: -2, flags: "write noscript", tips: "request_policy:all_shards response_policy:all_succeeded",
			summary: "Do nothing", local: func(_ *conn, w *writer, _ [][]byte) { w.ok() },
		},
		{
			name: "list", arity: -2, flags: "noscript", tips: "nondeterministic_output_order",
			summary: "Get an empty list", local: func(_ *conn, w *writer, _ [][]byte) { w.array(0) },
		},
		{name: "help", arity: 2, flags: "loading stale", summary: "List the subcommands", local: help("FUNCTION",
			"FLUSH", "Do nothing.", "LIST", "Get an empty list. Functions are not supported: use SCRIPT LOAD and EVALSHA.")},
	}
	for i := range subs {
		sub := &subs[i]
		sub.name = "function|" + sub.name
		sub.group = "scripting"
		sub.categories = "scripting"
		sub.since = "7.0.0"
		sub.complexity = "O(1)"
	}
	subs[0].categories = "write scripting"
	return command{name: "function", arity: -2, group: "scripting", since: "7.0.0", complexity: "O(1)", summary: "Report that there are no functions", subs: subs}
}

func runScriptLoad(c *conn, w *writer, args [][]byte) {
	s, err := c.server.scripts.add(c.caller.Owner(), args[2], true)
	if err != nil {
		w.fail(err.Error())
		return
	}
	w.text(s.SHA)
}

func runScriptExists(c *conn, w *writer, args [][]byte) {
	w.array(len(args) - 2)
	for _, sha := range args[2:] {
		w.truth(len(sha) == shaLength && c.server.scripts.exists(lower(sha)))
	}
}

func runScriptFlush(c *conn, w *writer, args [][]byte) {
	if len(args) > 3 || len(args) == 3 && lower(args[2]) != "async" && lower(args[2]) != "sync" {
		w.fail("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
		return
	}
	c.server.scripts.flush()
	c.caller.Audit("script|flush", "", nil)
	w.ok()
}

func runScriptKill(c *conn, w *writer, _ [][]byte) {
	killed := c.server.engine.Kill(killAfter)
	if !killed {
		w.fail("NOTBUSY No scripts in execution right now.")
		return
	}
	c.caller.Audit("script|kill", "", nil)
	w.ok()
}

// killAfter spares the ordinary scripts that run beside a stuck one.
const killAfter = 100 * time.Millisecond
