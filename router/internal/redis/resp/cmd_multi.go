package resp

import (
	"bytes"
	"cmp"
	"errors"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/routing/transact"
	shardcmd "github.com/miruvor/miruvor/shard/command"
)

// transaction is what a connection has collected for its next EXEC (T6).
//
// Nothing is locked, and nothing reaches a store between MULTI and EXEC. WATCH reads the versions of its keys, and
// EXEC sends those versions as comparisons together with the queued commands. A missing key has no version, so its
// leader gives its absence an ID instead (fsm.Absences).
//
// Commands such as WATCH update this struct only when their reply is written. The connection writes those replies
// before it parses MULTI. So even in a pipeline, MULTI sees the updates.
//
// After MULTI, the transaction stays open until EXEC, DISCARD or RESET even after an error, because the client's
// remaining commands would otherwise run outside any transaction.
type transaction struct {
	open    bool // between MULTI and EXEC
	aborted bool // a command could not be queued
	expired bool // the transaction was aborted because it was idle for too long
	queue   []invocation

	watched   map[string]*kvpb.Compare
	absences  int  // how many of the watched keys were missing
	watchLost bool // EXEC must fail: a WATCH failed, or a key is known to have changed

	bytes int // the size of the queued commands and watched keys, which is charged to Server.budget
	// lasting is how many bytes the transaction has reserved in Server.lasting until EXEC. Server.lasting limits the
	// memory that clients can hold indefinitely, and gives each user a share.
	lasting int
	owner   string
}

// invocation is a command together with its arguments.
type invocation struct {
	cmd  *command
	args [][]byte
}

const (
	errAborted    = "EXECABORT Transaction discarded because of previous errors."
	errNotInMulti = "ERR Command not allowed inside a transaction"
)

func transactionCommands() []command {
	const flags = "noscript loading stale fast allow_busy"
	rows := []command{
		{Row: commands.Row{Name: "multi", Arity: 1, Flags: flags, Since: "1.2.0", Summary: "Start a transaction"}, control: runMulti, immediate: true},
		{
			Row: commands.Row{
				Name: "exec", Arity: 1, Flags: "noscript loading stale skip_slowlog", Since: "1.2.0", Complexity: "Depends on the queued commands.",
				Summary: "Run a transaction",
			},
			control: runExec, immediate: true, runsQueue: true,
		},
		{Row: commands.Row{Name: "discard", Arity: 1, Flags: flags, Since: "2.0.0", Summary: "Discard a transaction"}, control: runDiscard, immediate: true},
		{
			Row: commands.Row{
				Name: "watch", Arity: -2, Flags: flags, Keys: commands.AllKeys, Since: "2.2.0",
				Summary: "Make the next transaction depend on keys",
			},
			control: runWatch, immediate: true, metered: true,
		},
		{Row: commands.Row{Name: "unwatch", Arity: 1, Flags: flags, Since: "2.2.0", Summary: "Forget the watched keys"}, configure: runUnwatch},
	}
	for i := range rows {
		row := &rows[i]
		row.Group = "transactions"
		row.Categories = "transaction"
		row.Complexity = cmp.Or(row.Complexity, "O(1)")
	}
	return rows
}

func runMulti(c *conn, q wire.Command) {
	if c.tx.open {
		c.addReply(commands.Fails("ERR MULTI calls can not be nested"), q.Bytes)
		return
	}
	c.tx.open = true
	c.addReply(commands.ReplyOK, q.Bytes)
}

func runDiscard(c *conn, q wire.Command) {
	if !c.tx.open {
		c.addReply(commands.Fails("ERR DISCARD without MULTI"), q.Bytes)
		return
	}
	c.endTransaction()
	c.addReply(commands.ReplyOK, q.Bytes)
}

// runWatch reads the versions of the watched keys. No later command starts until the versions have arrived.
func runWatch(c *conn, q wire.Command) {
	if c.tx.open {
		c.addReply(commands.Fails("ERR WATCH inside MULTI is not allowed"), q.Bytes)
		return
	}
	// In an ordered pipeline, run the earlier commands first. WATCH's reads could otherwise share one Txn with those
	// commands. WATCH needs the keys' versions, and the response to a shared Txn might lack them.
	if c.batch.order.on {
		c.executeBatch()
	}
	keys := q.Args[1:]
	for _, key := range keys {
		c.planner.Head(key)
	}
	r := func(w *wire.Writer, responses []*kvpb.Response) {
		if err := c.watch(keys, responses); err != nil {
			c.tx.watchLost = true
			w.Refuse(err)
			return
		}
		w.OK()
	}
	c.addPlan(commandPlan{requests: c.planner.Requests, reply: r}, q.Bytes)
	c.planner.Reset()
	c.executeBatch()
}

func (c *conn) watch(keys [][]byte, responses []*kvpb.Response) error {
	if d := commands.Failure(responses); d != nil {
		return commands.ErrorOf(d)
	}
	if c.tx.watched == nil {
		c.tx.watched = map[string]*kvpb.Compare{}
	}
	var absent [][]byte
	for i, key := range keys {
		invalid, key := c.database.Invalid(key), bytes.Clone(c.database.Key(key))
		if invalid || c.tx.watched[string(key)] != nil {
			continue
		}
		if err := c.growTransaction(2*len(key) + entryOverhead); err != nil {
			return err
		}
		c.tx.watched[string(key)] = optimistic.Unchanged(key, responses[i].GetGet())
		if !responses[i].GetGet().GetFound() {
			absent = append(absent, key)
		}
	}
	return c.watchAbsent(absent)
}

func (c *conn) watchAbsent(keys [][]byte) error {
	c.tx.absences += len(keys)
	if c.tx.absences > shardcmd.MaxAbsences {
		return redislimit.Request.Errorf("ERR a connection can watch at most %d keys that do not exist: watch fewer at once", shardcmd.MaxAbsences)
	}
	compares, err := c.server.runner.WatchAbsent(keys, transact.Options{})
	if err != nil {
		return commands.ReplyError(err)
	}
	for _, compare := range compares {
		c.tx.watched[string(compare.Key)] = compare
	}
	return nil
}

func runUnwatch(c *conn, _ [][]byte) (errText string) {
	c.endTransaction()
	return ""
}

// enqueue keeps a command for EXEC.
func (c *conn) enqueue(cmd *command, q wire.Command) {
	// Release the memory reserved for this command. If the command is queued, growTransaction below reserves it again
	// as part of the transaction.
	c.server.budget.Release(budget.Cost(q.Bytes))
	q.Bytes = 0
	if cmd.notInMulti {
		c.reject(q, commands.Plain(errNotInMulti))
		return
	}
	if !c.tx.aborted {
		if err := c.growTransaction(commands.QueuedBytes(q.Args)); err != nil {
			c.reject(q, err)
			return
		}
		c.tx.queue = append(c.tx.queue, invocation{cmd, q.Args})
	}
	c.addReply(replyQueued, 0)
}

func (c *conn) growTransaction(n int) error {
	limit := wire.MaxLargeBytes(c.server.budget.Max)
	if c.tx.bytes+n > limit {
		return redislimit.Request.Errorf("ERR the transaction has more than %d bytes, the maximum: split it", limit)
	}
	if c.tx.lasting == 0 {
		c.tx.owner = c.caller.Owner()
	}
	cost := budget.Cost(c.tx.bytes+n) - budget.Cost(c.tx.bytes)
	if c.server.lasting.Exceeds(c.tx.owner, c.tx.lasting+cost) {
		return commands.ErrorOf(neverFits(c.server.table.byName["multi"], "commands and replies", c.server.lasting.Max))
	}
	if !c.server.acquireLasting(c.tx.owner, cost) {
		return withShare(wire.ErrTooMuchHeld, &c.server.lasting, c.tx.owner)
	}
	c.tx.bytes += n
	c.tx.lasting += cost
	return nil
}

// endTransaction drops the queued commands and the watched keys.
func (c *conn) endTransaction() {
	c.server.budget.Release(budget.Cost(c.tx.bytes))
	c.server.lasting.Release(c.tx.owner, c.tx.lasting)
	c.tx = transaction{}
}

// expireTransaction frees a transaction's memory and makes its EXEC fail. It does not end an open MULTI, because the
// client's further commands would then run outside any transaction.
func (c *conn) expireTransaction() {
	open := c.tx.open
	c.endTransaction()
	c.tx = transaction{open: open, aborted: open, expired: open, watchLost: true}
}

func replyQueued(w *wire.Writer, _ []*kvpb.Response) { w.Simple("QUEUED") }

// reject answers a command that can be neither run nor queued. As in Redis, a rejected EXEC ends the transaction. Any
// other command that is rejected inside MULTI makes the later EXEC fail.
func (c *conn) reject(q wire.Command, why error) {
	is := func(name string) bool { return len(q.Args) > 0 && bytes.EqualFold(q.Args[0], []byte(name)) }
	switch {
	case is("exec"):
		c.endTransaction()
		why = eval.Aborted(why)
	case c.tx.open:
		c.endTransaction()
		c.tx.open, c.tx.aborted = true, true
	case is("watch") && !errors.As(why, new(wrongArity)):
		c.tx.watchLost = true
	}
	c.countRejection(why)
	c.addReply(c.meter.rejection(why), q.Bytes)
}
