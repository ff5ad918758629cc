package resp

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/write"
)

// transaction is what a connection has collected for its next EXEC (T6).
//
// Nothing is locked, and nothing reaches a store between MULTI and EXEC. WATCH reads the versions of its keys, and
// EXEC sends those versions as comparisons together with the queued commands. A missing key has no version, so EXEC
// checks that it is still missing. EXEC also fails if the client has seen that key exist meanwhile (conn.noticeKey).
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
	if c.batch.observe != nil {
		c.executeBatch()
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
	for i, key := range keys {
		invalid, key := c.database.Invalid(key), c.database.Key(key)
		if invalid || c.tx.watched[string(key)] != nil {
			continue
		}
		if err := c.growTransaction(2*len(key) + entryOverhead); err != nil {
			return err
		}
		c.tx.watched[string(key)] = optimistic.Unchanged(bytes.Clone(key), responses[i].GetGet())
		if !responses[i].GetGet().GetFound() {
			c.batch.observe = c.noticeResponse
		}
	}
	return nil
}

// noticeKey is called whenever a reply shows the client that a key exists. If the client watches that key, and the
// key was missing at the time of the WATCH, the next EXEC must fail. The key includes its database prefix.
//
// EXEC itself only checks that such a key is still missing. It would not notice that the key was created, read by
// this client, and deleted again.
func (c *conn) noticeKey(key []byte) {
	if c.tx.watched[string(key)].GetCondition().GetAbsent() {
		c.tx.watchLost = true
	}
}

func (c *conn) noticeResponse(req *batchRequest, response *kvpb.Response) {
	switch batch := response.GetBatchWrite(); {
	case req.job != nil:
		for key := range req.job.FoundKeys() {
			c.noticeKey([]byte(key))
		}
	case batch != nil: // an atomic batch, such as MSETNX
		for i, w := range req.Request.GetBatchWrite().GetWrites() {
			if batch.Applied || showsKey(commands.NthResponse(batch, i)) {
				c.noticeKey(write.Of(w).Key)
			}
		}
	// This case applies if the response shows that the key exists. A put of an atomic MSET (req.group != nil) needs
	// its own check. Its response may lack the key's version, which showsKey relies on.
	case showsKey(response), req.group != nil && response.GetPut().GetApplied():
		c.noticeKey(req.Key)
	}
}

// showsKey reports whether a response suggests that the request's key existed, either before or after the request. It
// also returns true for an error, because the key may have existed.
func showsKey(response *kvpb.Response) bool {
	// A write with the option IFNE ("if not equal") is sent as a Txn that compares the key's value. If the comparison
	// has succeeded, the key exists. Otherwise check the answers to the Txn's operations.
	if txn := response.GetTxn(); txn != nil {
		return txn.Succeeded || slices.ContainsFunc(txn.Answers, func(a *kvpb.TxnAnswer) bool { return showsKey(write.FromTxn(a)) })
	}
	r := write.ResultOf(response)
	return response.GetError() != nil || response.GetGet().GetFound() || r.Existed || r.Previous != nil || r.Version != 0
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
	c.tx, c.batch.observe = transaction{}, nil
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
