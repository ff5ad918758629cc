package commands

import (
	"slices"
	"strings"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// Row describes a command. COMMAND reads the same rows, so its output matches what is served.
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
	// Help is set for the subcommand HELP. Its lines alternate between a form and what it does.
	Help []string

	// Plan sees only its arguments and has no effect but on the planner. So the same function serves
	// pipelines, MULTI, scripts and the check of rights, and may be called more than once for one command.
	Plan     planFunc
	Solo     bool // the plan shares its batch with no other command
	ReadsTTL bool // the reply depends on the clock, which a script's transaction must know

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

// planFunc turns the arguments of a command into requests, and returns what writes its reply.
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

// blocking returns the row of a command that waits until its plan finds something.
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

// HasFlag reports whether flags contains the flag.
func (c *Row) HasFlag(flag string) bool {
	for f := range strings.FieldsSeq(c.Flags) {
		if f == flag {
			return true
		}
	}
	return false
}
