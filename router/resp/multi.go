package resp

import (
	"strings"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// txState is where a connection stands between MULTI and EXEC.
//
// Transactions are not supported, but it is EXEC that fails, not MULTI. Clients
// send the commands of a transaction without waiting for the reply to MULTI, so
// after a failed MULTI those commands would run one by one.
type txState uint8

const (
	txNone   txState = iota
	txOpen           // commands are answered QUEUED and dropped
	txFailed         // like txOpen, after a command was rejected
)

const (
	abortedBecause    = "EXECABORT Transaction discarded because of: "
	errAborted        = "EXECABORT Transaction discarded because of previous errors."
	errNoTransactions = abortedBecause + "Miruvor does not support transactions. Nothing was executed: send the commands without MULTI"
)

func transactionCommands() []command {
	const flags = "noscript loading stale fast allow_busy"
	return []command{
		{
			name: "multi", arity: 1, flags: flags, categories: "transaction", immediate: true,
			group: "transactions", since: "1.2.0", complexity: "O(1)", summary: "Start a transaction, which EXEC will refuse", alone: runMulti,
		},
		{
			name: "exec", arity: 1, flags: "noscript loading stale skip_slowlog", categories: "transaction", immediate: true,
			group: "transactions", since: "1.2.0", complexity: "O(1)", summary: "Refuse a transaction as a whole", alone: runExec,
		},
		{
			name: "discard", arity: 1, flags: flags, categories: "transaction", immediate: true,
			group: "transactions", since: "2.0.0", complexity: "O(1)", summary: "Discard a transaction", alone: runDiscard,
		},
	}
}

func runMulti(c *conn, w *writer, _ [][]byte) {
	if c.tx != txNone {
		w.fail("ERR MULTI calls can not be nested")
		return
	}
	c.tx = txOpen
	w.ok()
}

func runExec(c *conn, w *writer, _ [][]byte) {
	switch c.tx {
	case txNone:
		w.fail("ERR EXEC without MULTI")
	case txOpen:
		w.fail(errNoTransactions)
	case txFailed:
		w.fail(errAborted)
	}
	c.tx = txNone
}

func runDiscard(c *conn, w *writer, _ [][]byte) {
	if c.tx == txNone {
		w.fail("ERR DISCARD without MULTI")
		return
	}
	c.tx = txNone
	w.ok()
}

func queued(w *writer, _ []*kvpb.Response) { w.simple("QUEUED") }

// reject answers a command that can be neither run nor queued. As in Redis, a
// rejected EXEC ends the transaction, and any other command marks it as failed.
func (c *conn) reject(q request, why string) {
	switch {
	case len(q.args) > 0 && c.server.table.lookup(q.args[0]) == c.server.table.byName["exec"]:
		c.tx, why = txNone, abortedBecause+strings.TrimPrefix(why, "ERR ")
	case c.tx == txOpen:
		c.tx = txFailed
	}
	c.add(nil, fails(why), q.bytes)
}
