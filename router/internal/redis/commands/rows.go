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
	// ReadsTTL is true if the command returns a key's remaining TTL. A script might write that TTL back, which must
	// not extend the key's life. So the script's later TTLs count from this read instead of from the commit
	// (optimistic.Tx.SawTTL).
	ReadsTTL bool

	// Blocks is set for a blocking command such as BLPOP. Given the command's arguments, it returns the keys to wait
	// on and the timeout.
	Blocks func(args [][]byte) *Blocking
	// Summarize writes the reply of a command whose keys are independent, such as MGET. If it is set, the connection
	// may process the keys in chunks, collect the results in a Summary, and call Summarize at the end.
	Summarize func(w *wire.Writer, s Summary)
}

// Rows returns the command table's entries for all commands that read or write data.
func Rows() []Row {
	return slices.Concat(
		stringCommands(), numberCommands(), conditionalCommands(), bitCommands(), hyperLogLogCommands(),
		keyCommands(), expiryCommands(), renameCommands(), dumpCommands(), sortCommands(), []Row{memoryCommand(), objectCommand()},
		hashCommands(), setCommands(), listCommands(), sortedSetCommands(), geoCommands(), streamCommands(),
	)
}

// planFunc turns the arguments of a command into requests, and returns the function that writes the command's reply.
type planFunc = func(p *Planner, args [][]byte) Reply

// rowsOf returns a function that builds entries of the command table for one of Redis's command groups, such as
// "hash". Each command has one key by default; use Row.on to change that.
func rowsOf(group string) func(name string, arity int, flags, since, complexity, summary string, plan planFunc) Row {
	return func(name string, arity int, flags, since, complexity, summary string, plan planFunc) Row {
		return Row{
			Name: name, Arity: arity, Flags: flags, Keys: OneKey, Categories: categoryOf(group), Tips: tipsOf(name),
			Group: group, Since: since, Complexity: complexity, Summary: summary, Plan: plan,
		}
	}
}

// on returns a copy of the row with its Keys field set. It adds the flag "movablekeys" if the positions of the keys
// depend on the arguments.
func (c Row) on(keys keySpec) Row {
	c.Keys = keys
	if keys.Movable() && !c.HasFlag("movablekeys") {
		c.Flags += " movablekeys"
	}
	return c
}

// blocking returns a copy of c that is marked as a blocking command.
func (c Row) blocking(blocks func(args [][]byte) *Blocking) Row {
	c.Blocks = blocks
	return c
}

// parent returns the command table's entry for a command that always needs a subcommand, such as OBJECT.
func parent(name, group, since, summary string, subs ...Row) Row {
	return Row{Name: name, Arity: -2, Group: group, Since: since, Complexity: "Depends on subcommand.", Summary: summary, Subcommands: subs}
}

// helpRow returns the command table's entry for a command's HELP subcommand, which replies with the given lines.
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

// These constants list nondeterministic commands. Given the same data, a command in varyingReplies may return
// different replies. A command in varyingOrders returns the same elements, but in any order.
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
