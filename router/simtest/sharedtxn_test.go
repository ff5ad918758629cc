package simtest

import (
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// shareTransactions makes calls that share transactions with those of other clients (X68). All use one router, because
// a conflict with the other would turn them into jobs.
func (c *client) shareTransactions() (calls []*call) {
	const writes, reads, period = 10, 2, 50 * time.Millisecond
	own := c.router
	c.router = 0
	for i := range writes + reads {
		token, keys := fmt.Sprintf("%c%d%s", 'A'+c.number, i, tokenEnd), slices.Clone(registers)
		c.random.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
		next := mset(accessesOf(keys[:4], token))
		if i >= writes {
			next = mget(accessesOf(keys[:4], ""))
		}
		next.token = token
		time.Sleep(time.Until(time.Now().Truncate(period).Add(period))) // on the fake clock: all call at once, when no job is left
		c.send(next)
		calls = append(calls, next)
	}
	c.disconnect()
	c.router = own
	return calls
}

// countSharedTxn records how a TxnDecide has ended, if it has the puts of several clients. A lost one has no response. The
// commits of jobs have such puts too, but are quiet.
func (w *world) countSharedTxn(r *kvpb.Request, response *kvpb.Response) {
	part := r.GetTxnDecide().GetPart()
	if part.GetQuiet() {
		return
	}
	clients := map[byte]bool{}
	for _, op := range part.GetTxn().GetThenOps() {
		if token := op.GetWrite().GetPut().GetValue(); len(token) > 0 {
			clients[token[0]] = true
		}
	}
	switch {
	case len(clients) < 2:
	case response == nil:
		w.count("shared transaction: lost")
	default:
		w.count("shared transaction: answered")
	}
}
