package commands

import (
	"slices"
	"strings"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// Row describes a Redis command in the command table. The reply of COMMAND is built from the same table, so it
// matches the commands that the router serves.
type Row struct {
	Name  string // lower case; "client|id" for a subcommand
	Arity int    // the number of arguments, including the command's name; -n means at least n
	Flags string // as in COMMAND INFO, separated by spaces
	Keys  keySpec
	// Categories lists the ACL categories that do not follow from the flags.
	Categories  string
	Tips        string
	Group       string
	Since       string
	Complexity  string
	Summary     string
	Subcommands []Row
	// Help holds the text of a HELP subcommand. The lines alternate between the syntax of a subcommand and its
	// description.
	Help []string

	// Plan turns the command's arguments into requests. It depends only on its arguments, and changes nothing except
	// the Planner. So the same function serves pipelines, MULTI, scripts and permission checks, and may be called
	// more than once for one command.
	Plan planFunc
	Solo bool // the command is not batched with other commands of its pipeline
	// ReadsTTL is set if the reply is a remaining TTL. A script's transaction must be told of such a read, because
	// the reply depends on the clock.
	ReadsTTL bool

	// Blocks is set for a blocking command. It returns what a call with these arguments waits for.
	Blocks func(args [][]byte) *Blocking
	// Summarize is set for a command such as MGET, whose keys are independent. The connection may then run the plan
	// for some keys at a time, and calls Summarize to write the reply.
	Summarize func(w *wire.Writer, s Summary)
}

// Rows returns the rows of all data commands.
func Rows() []Row {
	return slices.Concat(
		stringCommands(), numberCommands(), conditionalCommands(), bitCommands(), hyperLogLogCommands(),
		keyCommands(), expiryCommands(), renameCommands(), dumpCommands(), sortCommands(), []Row{memoryCommand(), objectCommand()},
		hashCommands(), setCommands(), listCommands(), sortedSetCommands(), geoCommands(), streamCommands(),
	)
}

// planFunc turns the arguments of a command into requests, and returns the function that writes the command's reply.
type planFunc = func(p *Planner, args [][]byte) Reply

// rowsOf returns the constructor for the rows of one of Redis's command groups. Each command has one key by default;
// use Row.on to change that.
func rowsOf(group string) func(name string, arity int, flags, since, complexity, summary string, plan planFunc) Row {
	return func(name string, arity int, flags, since, complexity, summary string, plan planFunc) Row {
		return Row{
			Name: name, Arity: arity, Flags: flags, Keys: OneKey, Categories: categoryOf(group), Tips: tipsOf(name),
			Group: group, Since: since, Complexity: complexity, Summary: summary, Plan: plan,
		}
	}
}

// on returns a copy of the row with the given key positions.
func (c Row) on(keys keySpec) Row {
	c.Keys = keys
	if keys.Movable() && !c.HasFlag("movablekeys") {
		c.Flags += " movablekeys"
	}
	return c
}

// blocking returns a copy of the row as a blocking command. The given function says what a call waits for.
func (c Row) blocking(blocks func(args [][]byte) *Blocking) Row {
	c.Blocks = blocks
	return c
}

// parent is the row of a command that has only subcommands.
func parent(name, group, since, summary string, subs ...Row) Row {
	return Row{Name: name, Arity: -2, Group: group, Since: since, Complexity: "Depends on subcommand.", Summary: summary, Subcommands: subs}
}

// helpRow is the subcommand HELP.
func helpRow(parent, group string, lines ...string) Row {
	return Row{
		Name: parent + "|help", Arity: 2, Flags: "loading stale", Categories: categoryOf(group), Group: group, Since: "5.0.0",
		Complexity: "O(1)", Summary: "List the subcommands", Help: lines,
	}
}

func categoryOf(group string) string {
	if group == "generic" {
		return "keyspace"
	}
	return strings.ReplaceAll(group, "-", "")
}

// The commands whose reply, or whose order of elements, may differ between two calls on the same data.
const (
	varyingReplies = `hrandfield hscan spop srandmember sscan zrandmember zscan xadd xtrim xclaim xautoclaim xpending xinfo|consumers
		object|encoding object|freq object|idletime object|refcount`
	varyingOrders = `hgetall hkeys hvals smembers sinter sunion sdiff`
)

func tipsOf(name string) string {
	switch {
	case slices.Contains(strings.Fields(varyingReplies), name):
		return "nondeterministic_output"
	case slices.Contains(strings.Fields(varyingOrders), name):
		return "nondeterministic_output_order"
	}
	return ""
}

// HasFlag reports whether the command has the given flag.
func (c *Row) HasFlag(flag string) bool {
	for f := range strings.FieldsSeq(c.Flags) {
		if f == flag {
			return true
		}
	}
	return false
}
