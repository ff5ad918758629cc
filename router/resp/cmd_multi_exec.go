package resp

import (
	"fmt"
	"maps"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/optimistic"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// execution is the plan of one EXEC. Usually its commands become one Txn, which cannot conflict.
// With a command that a Txn cannot hold, such as a script, it becomes a job (script_job.go).
type execution struct {
	watched []*kvpb.Compare
	steps   []step
	keys    [][]byte // watched, or of requests
	needJob bool
	local   bool // a step may change the connection
}

// step is one command of an execution. One without requests runs when its reply is written:
// after the commit, and once.
type step struct {
	requests  []keyRequest
	script    *scriptCall
	responses []*kvpb.Response
	reply     reply
}

func runExec(c *conn, q request) {
	switch {
	case !c.tx.open:
		c.add(nil, fails("ERR EXEC without MULTI"), q.bytes)
		return
	case c.tx.aborted:
		c.add(nil, fails(errAborted), q.bytes)
	case c.tx.watchLost:
		c.add(nil, func(w *writer, _ []*kvpb.Response) { w.nullArray() }, q.bytes)
	default:
		tx := c.tx
		c.server.lasting.Release(tx.owner, tx.lasting)
		c.tx = transaction{} // the batch releases its bytes
		x := &execution{watched: slices.Collect(maps.Values(tx.watched))}
		requests, r := x.plan(c, tx.queue)
		c.add(requests, r, tx.bytes)
		if x.local {
			c.executeBatch()
		}
	}
	c.endTransaction()
}

func (x *execution) plan(c *conn, queue []invocation) ([]keyRequest, reply) {
	for _, compare := range x.watched {
		x.keys = append(x.keys, compare.Key)
	}
	for _, in := range queue {
		if errText := c.permit(in.cmd, in.args); errText != "" { // rights may have changed
			return nil, fails(abortedBecause + errText)
		}
		x.steps = append(x.steps, x.planStep(c, in))
	}
	_, oneHash := optimistic.HashOf(x.keys)
	if x.needJob || oneHash && len(x.keys) > shardcmd.MaxBatch { // a job writes each key once
		return x.asJob(c)
	}
	split := c.server.config.SplitMulti && len(x.watched) == 0
	return x.asTxns(!oneHash && !split)
}

func (x *execution) planStep(c *conn, in invocation) (s step) {
	switch {
	case in.cmd.plan != nil:
		s = (&planner{caller: c.caller}).planStep(in)
		for _, req := range s.requests {
			x.keys = req.appendKeys(x.keys)
			x.needJob = x.needJob || req.derive != nil || req.request.GetBatchWrite() != nil || req.request.GetTxn() != nil
		}
		if c.tracker != nil {
			s.reply = c.track(in.cmd, s.requests, s.reply)
		}
	case in.cmd.configure != nil:
		s.reply = okUnless(in.cmd.configure(c, in.args))
	case in.cmd.runsScript:
		call, errText := c.parseEval(in)
		if errText != "" {
			return step{reply: fails(errText)}
		}
		s.script = call
		s.reply = call.reply
		x.needJob = true
	default:
		if in.cmd.loadsScript { // for an EVALSHA that follows
			_, _ = c.server.scripts.add(c.caller.Owner(), in.args[2], false) // the command itself reports an error
		}
		s.reply = func(w *writer, _ []*kvpb.Response) { in.run(c, w) }
		x.local = true
	}
	return s
}

// planStep plans a command with a planner that has no requests.
func (p *planner) planStep(in invocation) step {
	p.name, p.refusal = in.cmd.name, ""
	r := in.cmd.plan(p, in.args)
	if p.refusal != "" {
		return step{reply: fails(p.refusal)}
	}
	return step{requests: p.requests, reply: r}
}

// appendKeys appends the keys of a planned request that reach a store.
func (req *keyRequest) appendKeys(keys [][]byte) [][]byte {
	if batch := req.request.GetBatchWrite(); batch != nil { // MSETNX
		for _, w := range batch.Writes {
			keys = append(keys, write.Of(w).Key)
		}
		return keys
	}
	if req.known != nil {
		return keys
	}
	return append(keys, req.key)
}

// run runs a command that has no plan.
func (in invocation) run(c *conn, w *writer) {
	if in.cmd.local != nil {
		in.cmd.local(c, w, in.args)
		return
	}
	in.cmd.alone(c, w, in.args)
}

// errCrossSlot refuses a transaction over several hashes below level.Transactions.
func errCrossSlot(keys [][]byte, maySplit bool) string {
	other := slices.IndexFunc(keys, func(key []byte) bool { return partition.Of(key) != partition.Of(keys[0]) })
	text := fmt.Sprintf("CROSSSLOT the keys %.64q and %.64q cannot be in one transaction; nothing was written: give them one {tag}", keys[0], keys[other])
	if maySplit {
		text += ", use a pipeline without MULTI, or start the router with --redis-split-multi"
	}
	return text + "; a higher feature level of the cluster allows any keys"
}

// asTxns makes one Txn over any keys, or else one for each hash. There are several only with
// Config.SplitMulti.
func (x *execution) asTxns(anyKeys bool) ([]keyRequest, reply) {
	var txns []keyRequest
	index := map[partition.Hash]int{}
	txnOf := func(key []byte) int {
		var hash partition.Hash
		if !anyKeys {
			hash = partition.Of(key)
		}
		if _, ok := index[hash]; !ok {
			index[hash] = len(txns)
			txns = append(txns, txnRequest(key, &kvpb.TxnRequest{Compare: x.watched, NonAtomic: true}))
			txns[index[hash]].anyKeys = anyKeys
		}
		return index[hash]
	}
	if len(x.watched) > 0 {
		txnOf(x.watched[0].Key)
	}
	type position struct {
		txn, op  int
		response **kvpb.Response
	}
	positions := make([]position, 0, len(x.keys))
	for i := range x.steps {
		s := &x.steps[i]
		s.responses = make([]*kvpb.Response, len(s.requests))
		for j, req := range s.requests {
			s.responses[j] = req.known
			if req.known == nil {
				n := txnOf(req.key)
				txn := txns[n].request.GetTxn()
				positions = append(positions, position{n, len(txn.ThenOps), &s.responses[j]})
				txn.ThenOps = append(txn.ThenOps, write.ToTxn(req.request))
				txns[n].write = txns[n].write || req.write
				txns[n].ops = txns[n].ops || req.ops
			}
		}
	}
	return txns, func(w *writer, results []*kvpb.Response) {
		d := failure(results)
		if reason := d.GetReason(); anyKeys && (reason == kvpb.Reason_REASON_CROSS_SHARD || reason == kvpb.Reason_REASON_UNIMPLEMENTED && !txns[0].ops) {
			w.fail(errCrossSlot(x.keys, len(x.watched) == 0))
			return
		}
		if d != nil && len(results) == 1 {
			w.fail(textOf(d))
			return
		}
		unchanged := len(x.watched) == 0 || results[0].GetTxn().GetSucceeded()
		for _, p := range positions {
			*p.response = results[p.txn]
			if results[p.txn].GetTxn().GetSucceeded() {
				*p.response = write.FromTxn(results[p.txn].GetTxn().Answers[p.op])
			}
		}
		x.reply(w, unchanged)
	}
}

func txnRequest(key []byte, txn *kvpb.TxnRequest) keyRequest {
	return keyRequest{request: &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}, key: key, wholeTag: true}
}

func (x *execution) asJob(c *conn) ([]keyRequest, reply) {
	keys, unchanged := x.keys, false
	for _, s := range x.steps {
		if s.script != nil {
			keys = append(keys, s.script.keys...)
		}
	}
	return c.planJob(keys, x.steps, func(j *job) (err error) {
		unchanged, err = j.tx.Holds(x.watched)
		if !unchanged {
			return err
		}
		for i := range x.steps {
			if err := j.runStep(&x.steps[i]); err != nil {
				return err
			}
		}
		return nil
	}, func(w *writer, _ []*kvpb.Response) { x.reply(w, unchanged) })
}

// reply writes the replies of all steps, or nil if a watched key has changed.
func (x *execution) reply(w *writer, unchanged bool) {
	if !unchanged {
		w.nullArray()
		return
	}
	w.array(len(x.steps))
	for _, s := range x.steps {
		s.reply(w, s.responses)
	}
}
