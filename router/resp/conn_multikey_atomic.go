package resp

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/optimistic"
	"github.com/miruvor/miruvor/router/resp/wire"
	"github.com/miruvor/miruvor/router/transact"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// The values of Config.MultiKey.
const (
	MultiKeyAtomic = "atomic"
	MultiKeyPerKey = "per-key"
)

// keyGroup makes a command such as MSET or MGET atomic (X15).
//
// The command is planned as one request per key, and each takes a slot of the batch as usual. So
// order, rights, memory, WATCH and tracking need not know of groups. Only the way to the stores
// differs: the slots leave together as one Txn, and its answers are their responses.
//
// If that Txn is refused because the cluster's level is too low, or because it is too large (X16),
// the slots leave one by one instead. They never do after an error that may hide a commit (X10).
type keyGroup struct {
	conn  *conn
	slots []*slot // consecutive in the batch
}

// planMultiKey plans a command whose keys are independent.
func (c *conn) planMultiKey(cmd *command, q wire.Command) {
	server, keys := c.server, cmd.countKeys(q.Args)
	var group *keyGroup
	switch {
	case keys < 2, server.config.MultiKey == MultiKeyPerKey, server.runner.Confined():
	case keys > optimistic.MaxKeys, int64(q.Bytes+keys*requestBytes) > server.budget.Max:
		server.stats.oversized.Add(1)
	default:
		group = &keyGroup{conn: c}
	}
	if c.batch.takesWhole(keys) {
		c.plan(cmd, q, group)
		return
	}
	if group == nil {
		c.runInParts(cmd, q)
		return
	}
	if errText := c.chargeKeys(&q.Bytes, keys); errText != "" {
		c.reject(q, errText)
		return
	}
	c.plan(cmd, q, group)
}

func (g *keyGroup) start() {
	txn := &kvpb.TxnRequest{NonAtomic: true, ThenOps: make([]*kvpb.TxnOp, 0, len(g.slots))}
	for _, s := range g.slots {
		if s.Known == nil {
			txn.ThenOps = append(txn.ThenOps, write.ToTxn(s.Request))
		}
	}
	if len(txn.ThenOps) < 2 { // the keys are equal or invalid
		g.startEach()
		return
	}
	// A shard keeps only a small outcome for retries (T4), and the results of puts are known.
	quiet := len(txn.ThenOps) > shardcmd.MaxBatch && g.slots[0].Request.GetPut() != nil
	request := &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}
	g.conn.startTxn(request, transact.Options{Quiet: quiet}, func(result transact.Result) {
		switch reason := result.Response.GetError().GetReason(); {
		case result.Unavailable, reason == kvpb.Reason_REASON_UNIMPLEMENTED:
			g.conn.server.runner.Confine()
			go g.startEach()
		case reason == kvpb.Reason_REASON_TOO_LARGE:
			g.conn.server.stats.oversized.Add(1)
			go g.startEach()
		default:
			g.respond(result.Response, quiet)
		}
	})
}

// respond gives each slot its part of the response to the Txn, or all of them its error.
func (g *keyGroup) respond(response *kvpb.Response, quiet bool) {
	answers := response.GetTxn().GetAnswers()
	if quiet && response.GetError() == nil {
		response = (&write.Result{Op: shardcmd.Put, Applied: true}).Response()
	}
	for _, s := range g.slots {
		switch {
		case quiet, response.GetError() != nil:
			s.respond(response)
		case s.Known != nil:
			s.respond(s.Known)
		default:
			s.respond(write.FromTxn(answers[0]))
			answers = answers[1:]
		}
	}
}

// startEach sends the requests separately. It blocks only if they exceed the window.
func (g *keyGroup) startEach() {
	inFlight := make(chan struct{}, window)
	for _, s := range g.slots {
		if s.Known != nil {
			s.respond(s.Known)
			continue
		}
		inFlight <- struct{}{}
		g.conn.server.config.Store.Start(g.conn.ctx, s.Request, func(response *kvpb.Response) {
			<-inFlight
			s.respond(response)
		})
	}
}
