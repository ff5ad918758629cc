package resp

import (
	"errors"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// This file has FUNCTION, and what FCALL does differently from EVAL. Package eval stores and caches the libraries.

func functionCommand() command {
	const everywhere, anyOrder = "request_policy:all_shards response_policy:all_succeeded", "nondeterministic_output_order"
	change := func(name string, arity int, flags, summary string, run eval.LibraryChange) command {
		return command{
			Row:              commands.Row{Name: name, Arity: arity, Flags: flags, Categories: "write ", Tips: everywhere, Summary: summary},
			changesLibraries: run,
			control:          runLibraryChange,
		}
	}
	query := func(name string, arity int, flags, tips, summary string, run eval.LibraryQuery) command {
		return command{
			Row:            commands.Row{Name: name, Arity: arity, Flags: flags, Tips: tips, Summary: summary},
			readsLibraries: run,
			alone:          func(c *conn, w *wire.Writer, args [][]byte) { c.queryLibraries(run, w, args) },
		}
	}
	subs := []command{
		change("load", -3, "write denyoom noscript", "Store a library", eval.LoadLibrary),
		change("delete", 3, "write noscript", "Remove a library", eval.DeleteLibrary),
		change("flush", -2, "write noscript", "Remove all libraries", eval.FlushLibraries),
		change("restore", -3, "write denyoom noscript", "Store the libraries in a reply of FUNCTION DUMP", eval.RestoreLibraries),
		query("list", -2, "noscript", anyOrder, "Describe the libraries", eval.ListLibraries),
		query("dump", 2, "noscript", "", "Serialize all libraries", eval.DumpLibraries),
		query("stats", 2, "noscript allow_busy", "nondeterministic_output request_policy:all_shards response_policy:special",
			"Count the libraries, and show a running function", eval.LibraryStats),
		{
			Row: commands.Row{
				Name: "kill", Arity: 2, Flags: "noscript allow_busy", Tips: "request_policy:all_shards response_policy:one_succeeded",
				Summary: "Stop the slow functions of this router",
			},
			// Only administrators may run FUNCTION KILL, because it affects the calls of other users.
			administers: runFunctionKill, adminOnly: true,
		},
		{
			Row: commands.Row{Name: "help", Arity: 2, Flags: "loading stale", Summary: "List the subcommands"},
			local: help("FUNCTION",
				"LOAD [REPLACE] <source>", "Store a library.", "DELETE <library>", "Remove a library.", "FLUSH [ASYNC|SYNC]", "Remove all libraries.",
				"LIST [LIBRARYNAME <pattern>] [WITHCODE]", "Describe the libraries.", "DUMP", "Serialize all libraries.",
				"RESTORE <payload> [FLUSH|APPEND|REPLACE]", "Store the libraries in a reply of DUMP.",
				"STATS", "Count the libraries, and show a running function.", "KILL", "Stop the slow functions of this router."),
		},
	}
	for i := range subs {
		sub := &subs[i]
		sub.Name = "function|" + sub.Name
		sub.Group = "scripting"
		sub.Categories += "scripting"
		sub.Since = "7.0.0"
		sub.Complexity = "O(N) where N is the size of the libraries"
	}
	return command{Row: commands.Row{
		Name: "function", Arity: -2, Group: "scripting", Since: "7.0.0", Complexity: "Depends on subcommand.", Summary: "Commands about functions",
	}, subs: subs}
}

// runLibraryChange runs the command between batches, because the next FCALL looks its function up when it is parsed.
func runLibraryChange(c *conn, q wire.Command) {
	cmd := c.last.Load()
	c.executeBatch()
	edit := eval.EditLibraries(c.database)
	c.addPlan(c.planJob(c.jobs.CommandJob(edit.Keys(), edit.ChangeStep(cmd.audit, cmd.changesLibraries, q.Args, c.writer.Proto))), q.Bytes)
	c.executeBatch()
}

func (c *conn) queryLibraries(query eval.LibraryQuery, w *wire.Writer, args [][]byte) {
	catalog, err := c.catalog()
	if err != nil {
		w.Refuse(err)
		return
	}
	query(c.jobs, catalog, w, args)
}

// catalog returns the namespace's current libraries, or the error reply. The commands of one batch have all arrived
// when the first is parsed, so one read serves them all (X56).
func (c *conn) catalog() (*eval.Catalog, error) {
	if c.catalogAfter.IsZero() {
		c.catalogAfter = time.Now()
	}
	catalog, err := c.jobs.Catalog(c.database, c.namespace.ID, c.catalogAfter)
	if err != nil && !errors.As(err, new(script.Error)) {
		err = commands.ReplyError(err)
	}
	return catalog, err
}

// bind finds the function of an FCALL, or returns the error reply. "unread" says that the libraries could not be read,
// which cannot happen in Redis.
func (c *conn) bind(call *eval.Call) (unread bool, _ error) {
	catalog, err := c.catalog()
	if err != nil {
		return true, err
	}
	return false, call.Bind(catalog)
}

// planFunctionStep plans a queued FCALL, or a FUNCTION command on the libraries.
func (x *execution) planFunctionStep(c *conn, in invocation) eval.Step {
	x.needJob = true
	if !in.cmd.callsFunction && x.libraries == nil {
		x.libraries, x.local = eval.EditLibraries(x.database), true
		x.Keys = append(x.Keys, x.libraries.Keys()...)
	}
	switch {
	case in.cmd.changesLibraries != nil:
		return x.libraries.ChangeStep(in.cmd.audit, in.cmd.changesLibraries, in.args, c.writer.Proto)
	case in.cmd.readsLibraries != nil:
		return x.libraries.QueryStep(in.cmd.readsLibraries, in.args, c.writer.Proto)
	}
	call, err := c.parseEval(in, x.database)
	switch {
	case err != nil:
		return eval.RefusedStep(err, false)
	case x.libraries != nil:
		return x.libraries.CallStep(call)
	}
	if unread, err := c.bind(call); err != nil {
		return eval.RefusedStep(err, unread)
	}
	return eval.ScriptStep(call)
}

func runFunctionKill(c *conn, w *wire.Writer, _ [][]byte) *guard.Effect {
	if !c.server.evaluator.KillSlowFunctions() {
		w.Fail(errNotBusy)
		return nil
	}
	w.OK()
	return &guard.Effect{}
}

func (s *Server) readInternal(r *kvpb.Request) *kvpb.Response {
	responses := make(chan *kvpb.Response, 1)
	s.config.Store.StartInternal(r, transact.Options{}, func(response *kvpb.Response) { responses <- response })
	return <-responses
}
