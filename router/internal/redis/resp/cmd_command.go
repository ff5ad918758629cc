package resp

import (
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/glob"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// redisVersion is the version of Redis whose commands and replies the router serves. Clients use the version to
// decide which commands to send.
const redisVersion = "7.4.0"

// commandCommand returns COMMAND, which describes the command table to clients.
func commandCommand() command {
	sub := func(name string, arity int, since, complexity, summary string, run func(*conn, *wire.Writer, [][]byte)) command {
		return command{
			Row: commands.Row{
				Name: "command|" + name, Arity: arity, Flags: "loading stale", Categories: "connection",
				Group: "server", Since: since, Complexity: complexity, Summary: summary,
			},
			local: run,
		}
	}
	const all = "O(N) where N is the number of commands"
	subs := []command{
		sub("count", 2, "2.8.13", "O(1)", "Count the commands", runCommandCount),
		sub("docs", -2, "7.0.0", all, "Get the documentation of commands", runCommandDocs),
		sub("getkeys", -4, "2.8.13", "O(N) where N is the number of arguments", "Get the keys of a command", runCommandGetKeys),
		sub("info", -2, "2.8.13", all, "Get what clients need to know of commands", runCommandInfo),
		sub("list", -2, "7.0.0", all, "Get the names of commands", runCommandList),
		sub("help", 2, "5.0.0", "O(1)", "List the subcommands", help("COMMAND",
			"(no subcommand)", "Return details about all commands.",
			"COUNT", "Return the number of commands.",
			"LIST [FILTERBY <ACLCAT <category> | PATTERN <pattern> | MODULE <name>>]", "Return the names of commands.",
			"INFO [<command-name> ...]", "Return details about commands.",
			"DOCS [<command-name> ...]", "Return the documentation of commands.",
			"GETKEYS <full-command>", "Return the keys of a command.")),
	}
	for i := range subs {
		if name := subs[i].Name; name != "command|count" && name != "command|getkeys" && name != "command|help" {
			subs[i].Tips = "nondeterministic_output_order"
		}
	}
	return command{
		Row: commands.Row{
			Name: "command", Arity: -1, Flags: "loading stale", Categories: "connection", Tips: "nondeterministic_output_order",
			Group: "server", Since: "2.8.13", Complexity: all, Summary: "Get what clients need to know of all commands",
		},
		subs: subs, local: runCommand,
	}
}

func runCommand(c *conn, w *wire.Writer, _ [][]byte) {
	t := c.server.table
	w.Array(len(t.names))
	for _, name := range t.names {
		writeInfo(w, t.byName[name])
	}
}

func runCommandCount(c *conn, w *wire.Writer, _ [][]byte) { w.Int(int64(len(c.server.table.names))) }

func runCommandInfo(c *conn, w *wire.Writer, args [][]byte) {
	if len(args) == 2 {
		runCommand(c, w, args)
		return
	}
	if c.refusesNames(w, args[2:]) {
		return
	}
	w.Array(len(args) - 2)
	for _, name := range args[2:] {
		cmd := c.server.table.named(name)
		if cmd == nil {
			w.Null()
			continue
		}
		writeInfo(w, cmd)
	}
}

var errTooManyCommandNames = redislimit.Other.Errorf("ERR a script can ask about at most %d commands at once: name fewer", maxCommandNames)

// refusesNames limits how many names a script may pass to COMMAND INFO or COMMAND DOCS. If there are too many, it
// writes an error and returns true. Only scripts need the limit, because their replies are held in memory instead of
// being streamed.
func (c *conn) refusesNames(w *wire.Writer, names [][]byte) bool {
	if w == &c.writer || len(names) <= maxCommandNames {
		return false
	}
	w.Refuse(errTooManyCommandNames)
	return true
}

// writeInfo writes what COMMAND INFO reports about a command.
func writeInfo(w *wire.Writer, c *command) {
	w.Array(10)
	w.Text(c.Name)
	w.Int(int64(c.Arity))
	w.Words(strings.Fields(c.Flags))
	w.Int(int64(c.Keys.First))
	w.Int(int64(c.Keys.Last))
	w.Int(int64(c.Keys.Step))
	w.Words(c.aclCategories())
	tips := strings.Fields(c.Tips)
	w.Set(len(tips))
	for _, tip := range tips {
		w.Text(tip)
	}
	writeKeySpecs(w, c)
	if len(c.subs) == 0 {
		w.Set(0) // Redis writes an array only if there are subcommands
		return
	}
	w.Array(len(c.subs))
	for i := range c.subs {
		writeInfo(w, &c.subs[i])
	}
}

const categoryOrder = `keyspace read write set sortedset list hash string bitmap hyperloglog geo stream pubsub admin fast slow blocking
	dangerous connection transaction scripting`

// aclCategories returns the command's ACL categories, in Redis's order.
func (c *command) aclCategories() []string {
	has := strings.Fields(c.Categories)
	for flag, category := range map[string]string{"readonly": "read", "write": "write", "blocking": "blocking"} {
		if c.HasFlag(flag) && c.Group != "scripting" {
			has = append(has, category)
		}
	}
	if c.HasFlag("fast") {
		has = append(has, "fast")
	} else {
		has = append(has, "slow")
	}
	var sorted []string
	for _, category := range strings.Fields(categoryOrder) {
		if slices.Contains(has, category) {
			sorted = append(sorted, "@"+category)
		}
	}
	return sorted
}

func runCommandDocs(c *conn, w *wire.Writer, args [][]byte) {
	if c.refusesNames(w, args[2:]) {
		return
	}
	t := c.server.table
	var found []*command
	for _, name := range args[2:] {
		if cmd := t.named(name); cmd != nil {
			found = append(found, cmd)
		}
	}
	if len(args) == 2 {
		for _, name := range t.names {
			found = append(found, t.byName[name])
		}
	}
	w.Dict(len(found))
	for _, cmd := range found {
		writeDocs(w, cmd)
	}
}

func writeDocs(w *wire.Writer, c *command) {
	w.Text(c.Name)
	pairs := []string{"summary", c.Summary, "since", c.Since, "group", c.Group, "complexity", c.Complexity}
	n := len(pairs) / 2
	if len(c.subs) > 0 {
		n++
	}
	w.Dict(n)
	for _, s := range pairs {
		w.Text(s)
	}
	if len(c.subs) == 0 {
		return
	}
	w.Text("subcommands")
	w.Dict(len(c.subs))
	for i := range c.subs {
		writeDocs(w, &c.subs[i])
	}
}

func runCommandList(c *conn, w *wire.Writer, args [][]byte) {
	keep := func(*command) bool { return true }
	switch {
	case len(args) == 2:
	case len(args) == 5 && wire.Lower(args[2]) == "filterby":
		arg := wire.Lower(args[4])
		switch wire.Lower(args[3]) {
		case "aclcat":
			keep = func(cmd *command) bool { return slices.Contains(cmd.aclCategories(), "@"+arg) }
		case "pattern":
			keep = func(cmd *command) bool { return glob.Pattern(arg).Matches([]byte(cmd.Name)) }
		case "module":
			keep = func(*command) bool { return false }
		default:
			w.Fail(commands.ErrSyntax)
			return
		}
	default:
		w.Fail(commands.ErrSyntax)
		return
	}
	var names []string
	for _, name := range c.server.table.names {
		cmd := c.server.table.byName[name]
		for _, each := range append([]command{*cmd}, cmd.subs...) {
			if keep(&each) {
				names = append(names, each.Name)
			}
		}
	}
	w.Texts(names)
}

func runCommandGetKeys(c *conn, w *wire.Writer, args [][]byte) {
	cmd, err := c.server.table.find(args[2:])
	switch {
	case cmd == nil && c.server.table.lookup(args[2]) == nil:
		w.Fail("ERR Invalid command specified")
	case err != nil:
		w.Fail("ERR Invalid number of arguments specified for command")
	case cmd.Keys == commands.NoKeys || cmd.Group == "pubsub":
		w.Fail("ERR The command has no key arguments")
	default:
		keys := cmd.keysOf(args[2:])
		w.Array(len(keys))
		for _, key := range keys {
			w.Bulk(key)
		}
	}
}
