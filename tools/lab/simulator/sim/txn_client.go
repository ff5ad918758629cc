package sim

import (
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// teller is a simulated client of the bank workload. It makes one call at a time. If a call is slow and safe to
// retry, the teller sends it again through another router. Two routers may then work on the same call at once.
type teller struct {
	bank    *bank
	session clientSession
	idle    bool // this client has stopped, because the workload has ended
}

// next begins this client's next call. Each call is followed by another, until the workload ends.
func (t *teller) next() {
	b := t.bank
	if t.idle = b.closed; t.idle {
		return
	}
	c := b.drawCall()
	t.do(c, func() {
		if c.writes() && c.kind == transaction && !c.collections && b.odds(0.3) {
			b.after(microsecond, func() { t.readBack(c) })
			return
		}
		b.after(b.between(millisecond, b.pause), t.next)
	})
}

// readBack reads one of the keys of the transaction c right after c has returned, when some shards may not have
// applied c yet.
func (t *teller) readBack(c *bankCall) {
	b := t.bank
	key := write.TxnKey(&kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{pick(b.World, c.txn.ThenOps...)}})
	t.do(b.reading(pick(b.World, plainCall, keyScan), []string{string(key)}), t.next)
}

// do sends a call, and runs the callback when the call ends. Most writes use the client's session.
func (t *teller) do(c *bankCall, then func()) {
	b := t.bank
	switch {
	case !c.writes(), c.kind == rangeDeletion:
	case c.inPieces:
		c.options = transact.Options{Quiet: true}
	case b.odds(0.7):
		c.session = t.nextSession()
		c.txn.Quiet = c.over != nil && b.odds(0.5) // as in the clients' Transact
	default: // no session, like a call from a Redis client
		c.options = transact.Options{NoVersions: true, Quiet: c.isTransfer() && b.odds(0.5)}
	}
	(&callRun{bank: b, call: c, then: then}).send()
}

func (t *teller) nextSession() *kvpb.Session {
	s := &t.session
	s.sequence++
	return &kvpb.Session{Client: s.client, Sequence: s.sequence, AnsweredBelow: s.sequence, FirstSentMs: t.bank.clock()}
}

// callRun tracks a simulated client's attempts to send one call, until the call ends.
type callRun struct {
	bank *bank
	call *bankCall
	then func()
	sent int // how often the call was sent
	open int // open counts how many of the sent copies of the call may still take effect.
}

func (a *callRun) send() {
	b := a.bank
	r := pick(b.World, b.routers...)
	if !r.ready() {
		a.retry()
		return
	}
	a.sendTo(r)
	sent := a.sent
	b.after(pick(b.World, b.between(10*millisecond, 100*millisecond), 200*millisecond, 200*millisecond), func() {
		if sent == a.sent {
			a.retry()
		}
	})
}

func (a *callRun) sendTo(r *router) {
	a.sent++
	a.open++
	b, sent := a.bank, a.sent
	r.after(b.hop(), func() {
		r.serve(a.call, func(response *kvpb.Response) {
			response = proto.CloneOf(response)
			if !b.odds(b.faults.loss) {
				b.after(b.hop(), func() { a.receive(sent, response) })
			}
		})
	})
}

// receive handles a response, even if it answers an earlier attempt or arrives after the client has given up. Such
// late responses must be correct too, so they are checked like any other.
func (a *callRun) receive(sent int, response *kvpb.Response) {
	c, d := a.call, response.GetError()
	if d.GetKind() == kvpb.Kind_KIND_REFUSED {
		a.open--
	}
	switch {
	case d == nil && c.outcome == answered:
		again := c.asTxn(response)
		c.answersDiffer = c.answersDiffer || (c.writes() && (again.Succeeded != c.answer.Succeeded || again.Applied != c.answer.Applied))
	case d == nil:
		c.answer = c.asTxn(response)
		a.end(answered)
	case d.Kind == kvpb.Kind_KIND_FAULT && !a.bank.isDamageOfOnlyCopy(d), d.Reason == kvpb.Reason_REASON_INVALID_ARGUMENT:
		a.bank.fail("%v: %v", c, d)
	case d.ResultNotKept && c.outcome != answered, c.outcome == unknown && a.open == 0:
		a.end(refused)
	case sent == a.sent:
		a.retry()
	}
}

// retry sends the call again, or ends it if its time is up or a retry is unsafe. A retry is safe in any of these
// cases:
//   - No earlier attempt can still take effect.
//   - The call has a session, so it cannot take effect twice.
//   - The call only reads, and is no scan, backup or snapshot.
func (a *callRun) retry() {
	b, c := a.bank, a.call
	safe := a.open == 0 || c.session != nil || (!c.writes() && c.kind != keyScan && c.kind != backupCut && c.kind != snapshotRead)
	switch {
	case c.outcome != pending:
	case safe && b.now-c.began < b.callTimeout() && !b.closed:
		a.sent++ // Cancel the timeout of the previous attempt. That timeout acts only if a.sent is unchanged.
		pause := 20 * millisecond
		// Wait longer before retrying a backup. A backup needs the shards to pause their writes, and a shard refuses
		// a second pause right after the first.
		if c.kind == backupCut {
			pause = 200 * millisecond
		}
		b.after(b.between(millisecond, pause), a.resend)
	case a.open == 0:
		a.end(refused)
	default:
		a.end(unknown)
	}
}

func (a *callRun) resend() {
	if a.call.outcome == pending {
		a.send()
	}
}

func (a *callRun) end(f outcome) {
	b, c := a.bank, a.call
	first := c.outcome == pending
	c.ended, c.outcome = b.now, f
	b.mark('O', uint64(c.number), uint64(f))
	b.tracef("%v ends: %v", c, c.answer)
	if f == answered && !c.isQuiet() && !c.collections {
		b.checkAnswer(c)
	}
	if f == answered && c.over != nil {
		b.checkRangeAnswer(c)
	}
	if first {
		a.then()
	}
}

func (r *router) serve(c *bankCall, respond func(*kvpb.Response)) {
	switch c.kind {
	case transaction:
		if c.inPieces {
			r.serveInPieces(c, respond)
			return
		}
		r.transact(c, c.request(), respond)
	case plainCall, staleRead, nodeFetch:
		step := r.stepFor(c.request())
		step.Hash = partition.Of(write.TxnKey(c.txn))
		r.launch(&flight{step: step, call: c, respond: respond})
	case keyScan, rangeDeletion:
		if c.flushes {
			r.serveFlush(c, respond)
			return
		}
		r.servePage(c, respond)
	case backupCut:
		r.serveCut(c, respond)
	case snapshotRead:
		r.serveSnapshot(c, respond)
	}
}

func (r *router) stepFor(request *kvpb.Request) *transact.Step {
	return &transact.Step{Request: request, Deadline: r.now().Add(r.bank.callTimeout().duration())}
}

// request builds the request that the simulated client sends for this call. Some transactions that only write are
// sent as an atomic BatchWrite.
func (c *bankCall) request() *kvpb.Request {
	txn := proto.CloneOf(c.txn)
	r := &kvpb.Request{Session: proto.CloneOf(c.session), Call: &kvpb.Request_Txn{Txn: txn}}
	if c.over != nil {
		return r
	}
	reads := slices.ContainsFunc(txn.ThenOps, func(op *kvpb.TxnOp) bool { return op.GetGet() != nil })
	switch first := txn.ThenOps[0]; {
	case c.kind == staleRead:
		first.GetGet().Stale = &kvpb.Stale{MaxAgeMs: uint32(staleAge / millisecond)}
		r.Call = &kvpb.Request_Get{Get: first.GetGet()}
	case c.kind == nodeFetch:
		r.Call = &kvpb.Request_FetchNodes{FetchNodes: &kvpb.FetchNodesRequest{Key: first.GetGet().Key, Op: first.GetGet().Op}}
	case c.kind == plainCall && reads:
		r.Call = &kvpb.Request_Get{Get: first.GetGet()}
	case c.kind == plainCall:
		w := write.Of(first.GetWrite())
		r.Call = w.Request().Call
	case !reads && !txn.NonAtomic && len(txn.Compare) == 0 && c.number%2 == 0:
		batch := &kvpb.BatchWriteRequest{Atomic: true}
		for _, op := range txn.ThenOps {
			batch.Writes = append(batch.Writes, op.GetWrite())
		}
		r.Call = &kvpb.Request_BatchWrite{BatchWrite: batch}
	}
	return r
}

// asTxn converts the response to any kind of call into the response of an equivalent transaction.
func (c *bankCall) asTxn(r *kvpb.Response) *kvpb.TxnResponse {
	txn := &kvpb.TxnResponse{Succeeded: true, Applied: true}
	switch a := r.Answer.(type) {
	case *kvpb.Response_Txn:
		return a.Txn
	case *kvpb.Response_Get:
		txn.Answers = append(txn.Answers, &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Get{Get: a.Get}})
	case *kvpb.Response_FetchNodes:
		txn.Answers = append(txn.Answers, &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Get{Get: a.FetchNodes.Head}})
		// Save the B+tree nodes only from the call's first answer, which is the answer that the checker uses. The
		// answer to a retry could have nodes from a different version of the collection.
		if c.outcome != answered || c.answer == nil {
			c.nodes = a.FetchNodes.Nodes
		}
	case *kvpb.Response_BatchWrite:
		txn.Applied, txn.FailedOp = a.BatchWrite.Applied, math.MaxUint32
		for _, each := range a.BatchWrite.Answers {
			txn.Answers = append(txn.Answers, &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Write{Write: each}})
		}
	default:
		result := write.ResultOf(r)
		txn.Answers = append(txn.Answers, &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Write{Write: result.BatchItem()}})
	}
	return txn
}

// servePage runs one page of a scan or range deletion on one shard.
//
// The checker expects a result for every key in c.txn.ThenOps. So servePage removes the keys that the page does not
// cover from that list.
func (r *router) servePage(c *bankCall, respond func(*kvpb.Response)) {
	route := r.cache.Table().Find(pick(r.bank.World, c.txn.ThenOps...).GetGet().Key)
	prefix := strings.SplitAfter(string(write.TxnKey(c.txn)), "/")[0]
	step := r.stepFor(&kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: &kvpb.ScanPageRequest{Start: []byte(prefix), End: prefixEnd(prefix)}}})
	if c.kind == rangeDeletion {
		step.Request.Call = &kvpb.Request_DeletePage{DeletePage: &kvpb.DeletePageRequest{Start: []byte(prefix), End: prefixEnd(prefix), Limit: 2}}
	}
	step.Pin = parts.PinOf(route)
	f := &flight{step: step, call: c}
	f.moved = func(*kvpb.ErrorDetail) {
		respond(kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_CONNECTION_LOST, "the shard has split")))
	}
	f.respond = func(response *kvpb.Response) {
		if response.GetError() != nil {
			respond(response)
			return
		}
		next := string(response.GetDeletePage().GetNext())
		c.txn.ThenOps = slices.DeleteFunc(c.txn.ThenOps, func(op *kvpb.TxnOp) bool {
			return !route.Range.Contains(partition.Of(op.GetGet().Key)) || (next != "" && string(op.GetGet().Key) >= next)
		})
		respond(c.answerFrom(response.GetScanPage().GetRecords()))
	}
	r.launch(f)
}

// The checker treats a scan as a transaction with one Get for each key. answerFrom builds that transaction's response
// from the scanned records. A key without a record is reported as not found.
func (c *bankCall) answerFrom(records []*kvpb.Record) *kvpb.Response {
	txn := &kvpb.TxnResponse{Succeeded: true, Applied: true}
	for _, op := range c.txn.ThenOps {
		got := &kvpb.GetResponse{}
		if i := slices.IndexFunc(records, func(r *kvpb.Record) bool { return string(r.Key) == string(op.GetGet().Key) }); i >= 0 {
			got = &kvpb.GetResponse{Found: true, Value: records[i].Value, Version: records[i].Version}
		}
		txn.Answers = append(txn.Answers, &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Get{Get: got}})
	}
	return &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: txn}}
}
