package resp

import (
	"slices"
	"strings"
)

// The version of Redis whose commands and replies are served. Clients choose their
// commands by it.
const redisVersion = "7.0.15"

// commandCommand is COMMAND, which describes the table to clients.
func commandCommand() command {
	sub := func(name string, arity int, since, complexity, summary string, run func(*conn, *writer, [][]byte)) command {
		return command{
			name: "command|" + name, arity: arity, flags: "loading stale", categories: "connection",
			group: "server", since: since, complexity: complexity, summary: summary, local: run,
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
		if name := subs[i].name; name != "command|count" && name != "command|getkeys" && name != "command|help" {
			subs[i].tips = "nondeterministic_output_order"
		}
	}
	return command{
		name: "command", arity: -1, flags: "loading stale", categories: "connection", tips: "nondeterministic_output_order",
		group: "server", since: "2.8.13", complexity: all, summary: "Get what clients need to know of all commands",
		subs: subs, local: runCommand,
	}
}

func runCommand(c *conn, w *writer, _ [][]byte) {
	t := c.server.table
	w.array(len(t.names))
	for _, name := range t.names {
		w.info(t.byName[name])
	}
}

func runCommandCount(c *conn, w *writer, _ [][]byte) { w.int(int64(len(c.server.table.names))) }

func runCommandInfo(c *conn, w *writer, args [][]byte) {
	if len(args) == 2 {
		runCommand(c, w, args)
		return
	}
	if refusesNames(c, w, args[2:]) {
		return
	}
	w.array(len(args) - 2)
	for _, name := range args[2:] {
		cmd := c.server.table.named(name)
		if cmd == nil {
			w.null()
			continue
		}
		w.info(cmd)
	}
}

// refusesNames bounds the commands that a script asks about, because its reply is held whole.
func refusesNames(c *conn, w *writer, names [][]byte) bool {
	const most = 256
	if w == &c.writer || len(names) <= most {
		return false
	}
	w.fail("ERR a script can ask about at most " + itoa(most) + " commands at once: name fewer")
	return true
}

// info writes what COMMAND INFO reports about a command.
func (w *writer) info(c *command) {
	w.array(10)
	w.text(c.name)
	w.int(int64(c.arity))
	w.words(strings.Fields(c.flags))
	w.int(int64(c.keys.first))
	w.int(int64(c.keys.last))
	w.int(int64(c.keys.step))
	w.words(c.aclCategories())
	w.texts(strings.Fields(c.tips))
	w.keySpecs(c)
	w.array(len(c.subs))
	for i := range c.subs {
		w.info(&c.subs[i])
	}
}

func (w *writer) words(words []string) {
	w.set(len(words))
	for _, s := range words {
		w.simple(s)
	}
}

const categoryOrder = `keyspace read write set sortedset list hash string bitmap hyperloglog stream pubsub admin fast slow blocking
	dangerous connection transaction scripting`

// aclCategories lists them in Redis's order.
func (c *command) aclCategories() []string {
	has := strings.Fields(c.categories)
	for flag, category := range map[string]string{"readonly": "read", "write": "write", "blocking": "blocking"} {
		if c.hasFlag(flag) && c.group != "scripting" {
			has = append(has, category)
		}
	}
	if c.hasFlag("fast") {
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

func runCommandDocs(c *conn, w *writer, args [][]byte) {
	if refusesNames(c, w, args[2:]) {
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
	w.dict(len(found))
	for _, cmd := range found {
		w.docs(cmd)
	}
}

func (w *writer) docs(c *command) {
	w.text(c.name)
	pairs := []string{"summary", c.summary, "since", c.since, "group", c.group, "complexity", c.complexity}
	n := len(pairs) / 2
	if len(c.subs) > 0 {
		n++
	}
	w.dict(n)
	for _, s := range pairs {
		w.text(s)
	}
	if len(c.subs) == 0 {
		return
	}
	w.text("subcommands")
	w.dict(len(c.subs))
	for i := range c.subs {
		w.docs(&c.subs[i])
	}
}

func runCommandList(c *conn, w *writer, args [][]byte) {
	keep := func(*command) bool { return true }
	switch {
	case len(args) == 2:
	case len(args) == 5 && lower(args[2]) == "filterby":
		arg := lower(args[4])
		switch lower(args[3]) {
		case "aclcat":
			keep = func(cmd *command) bool { return slices.Contains(cmd.aclCategories(), "@"+arg) }
		case "pattern":
			keep = func(cmd *command) bool { return glob(arg).matches([]byte(cmd.name)) }
		case "module":
			keep = func(*command) bool { return false }
		default:
			w.fail(errSyntax)
			return
		}
	default:
		w.fail(errSyntax)
		return
	}
	var names []string
	for _, name := range c.server.table.names {
		cmd := c.server.table.byName[name]
		for _, each := range append([]command{*cmd}, cmd.subs...) {
			if keep(&each) {
				names = append(names, each.name)
			}
		}
	}
	w.texts(names)
}

func runCommandGetKeys(c *conn, w *writer, args [][]byte) {
	cmd, errText := c.server.table.find(args[2:])
	switch {
	case cmd == nil && c.server.table.lookup(args[2]) == nil:
		w.fail("ERR Invalid command specified")
	case errText != "":
		w.fail("ERR Invalid number of arguments specified for command")
	case cmd.keys == noKeys || cmd.group == "pubsub":
		w.fail("ERR The command has no key arguments")
	default:
		keys := cmd.keysOf(args[2:])
		w.array(len(keys))
		for _, key := range keys {
			w.bulk(key)
		}
	}
}
