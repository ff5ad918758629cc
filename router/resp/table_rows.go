package resp

import (
	"slices"
	"strings"
)

// planFunc turns the arguments of a command into requests, and returns what writes its reply.
type planFunc = func(p *planner, args [][]byte) reply

// rowsOf returns the constructor for the rows of one of Redis's groups. A row has one key, unless
// its method on says otherwise.
func rowsOf(group string) func(name string, arity int, flags, since, complexity, summary string, plan planFunc) command {
	return func(name string, arity int, flags, since, complexity, summary string, plan planFunc) command {
		return command{
			name: name, arity: arity, flags: flags, keys: oneKey, categories: categoryOf(group), tips: tipsOf(name),
			group: group, since: since, complexity: complexity, summary: summary, plan: plan,
		}
	}
}

// on returns the row with other keys.
func (c command) on(keys keySpec) command {
	c.keys = keys
	if keys.movable() && !c.hasFlag("movablekeys") {
		c.flags += " movablekeys"
	}
	return c
}

// blocking returns the row of a command that waits until its plan finds something.
func (c command) blocking(blocks func(args [][]byte) *blocking) command {
	c.blocks = blocks
	return c
}

// parent is the row of a command that has only subcommands.
func parent(name, group, since, summary string, subs ...command) command {
	return command{name: name, arity: -2, group: group, since: since, complexity: "Depends on subcommand.", summary: summary, subs: subs}
}

// helpRow is the subcommand HELP. Its lines alternate between a form and what it does.
func helpRow(parent, group string, lines ...string) command {
	return command{
		name: parent + "|help", arity: 2, flags: "loading stale", categories: categoryOf(group), group: group, since: "5.0.0",
		complexity: "O(1)", summary: "List the subcommands", local: help(strings.ToUpper(parent), lines...),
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
	varyingReplies = `hrandfield hscan spop srandmember sscan zrandmember zscan xadd xtrim xclaim xautoclaim xpending xinfo|consumers`
	varyingOrders  = `hgetall hkeys hvals smembers sinter sunion sdiff`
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
