package store

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/engine/mem"
)

// txnRig is a store that leads shard 1 alone, under a StepDriver and a clock that the test moves.
// The test is the router, and the home of the parts is elsewhere.
type txnRig struct {
	*singleStore
	nowMs uint64
	lists []*kvpb.OpenTxnsResponse // that it has announced
}

func newTxnRig(t *testing.T, changes ...func(*Config)) *txnRig {
	return newRigAt(t, level.Oldest, 1, changes...)
}

// newRigAt leads shards that begin at a feature level.
func newRigAt(t *testing.T, at level.Level, shards int, changes ...func(*Config)) *txnRig {
	x := &txnRig{nowMs: 1_700_000_000_000}
	x.singleStore = newSingleStoreAt(t, at, shards, 32<<20, 0, append(changes, func(c *Config) {
		c.Raft.Clock = func() uint64 { return x.nowMs }
		c.Announce = func(r *kvpb.Response) { x.lists = append(x.lists, r.GetOpenTxns()) }
	})...)
	x.pass(time.Second)
	return x
}

func (x *txnRig) handle() *replicaHandle { return x.workers[0].replicas[1] }

func (x *txnRig) engine() *mem.Engine { return x.config.Engine.(*mem.Engine) }

func (x *txnRig) target() *kvpb.Target {
	return &kvpb.Target{Shard: 1, Epoch: &metapb.Epoch{Generation: 1, Version: 1}}
}

// settle runs all loops, the transaction syncer too, until none has work.
func (x *txnRig) settle() {
	x.runUntilIdle()
	for x.driver.SyncResponses() {
		x.runUntilIdle()
	}
}

// pass lets time pass, tick by tick.
func (x *txnRig) pass(d time.Duration) {
	for range d / x.config.TickEvery {
		x.nowMs += uint64(x.config.TickEvery.Milliseconds())
		x.driver.Tick()
		x.settle()
	}
}

// pendingCall has no response until the store has answered.
type pendingCall struct{ *kvpb.Response }

// submit runs no loop.
func (x *txnRig) submit(call *kvpb.Request) *pendingCall {
	p := &pendingCall{}
	call.Target = x.target()
	x.Submit(&Request{Call: call, Respond: func(_ *Request, response *kvpb.Response) {
		if p.Response != nil {
			x.t.Errorf("%v is answered twice", call)
		}
		p.Response = response
	}})
	return p
}

func (x *txnRig) send(call *kvpb.Request) *pendingCall {
	p := x.submit(call)
	x.settle()
	return p
}

// must expects a call to succeed without waiting.
func (x *txnRig) must(call *kvpb.Request) *kvpb.Response {
	x.t.Helper()
	p := x.send(call)
	if p.Response == nil || p.GetError() != nil {
		x.t.Fatalf("%.200v: got %v", call.String(), p.Response)
	}
	return p.Response
}

// waits expects a call to get no response yet.
func (x *txnRig) waits(call *kvpb.Request) *pendingCall {
	x.t.Helper()
	p := x.send(call)
	if p.Response != nil {
		x.t.Fatalf("%v did not wait: got %v", call, p.Response)
	}
	return p
}

// wantRefusal expects a refusal with a reason, whose message contains the text.
func (x *txnRig) wantRefusal(p *pendingCall, reason kvpb.Reason, text string) *kvpb.ErrorDetail {
	x.t.Helper()
	d := p.GetError()
	if d.GetKind() != kvpb.Kind_KIND_REFUSED || d.Reason != reason || !strings.Contains(d.Message, text) {
		x.t.Fatalf("got %v, want %v with %q", p.Response, reason, text)
	}
	return d
}

func (x *txnRig) attempt(number uint16) *kvpb.TxnAttempt { return attemptAt(number, x.nowMs) }

// prepare locks the keys for puts of "new".
func (x *txnRig) prepare(number uint16, keys ...string) *kvpb.TxnAttempt {
	x.t.Helper()
	a := x.attempt(number)
	x.must(prepareCall(a, puts(keys...)))
	return a
}

const (
	txnLimitMs = 5000
	homeHash   = 77
)

func attemptAt(number uint16, nowMs uint64) *kvpb.TxnAttempt {
	return &kvpb.TxnAttempt{Id: bytes.Repeat([]byte{byte(number >> 8), byte(number)}, 8), Home: homeHash, LimitMs: nowMs + txnLimitMs}
}

// sessionFor gives each attempt a sequence of its own.
func sessionFor(a *kvpb.TxnAttempt, client uint64) *kvpb.Session {
	return &kvpb.Session{Client: client, Sequence: uint64(a.Id[0])<<8 | uint64(a.Id[1]), FirstSentMs: a.LimitMs - txnLimitMs}
}

func puts(keys ...string) *kvpb.TxnRequest {
	txn := &kvpb.TxnRequest{}
	for _, key := range keys {
		put := &kvpb.Write{Is: &kvpb.Write_Put{Put: putCall(key, "new").GetPut()}}
		txn.ThenOps = append(txn.ThenOps, &kvpb.TxnOp{Is: &kvpb.TxnOp_Write{Write: put}})
	}
	return txn
}

func gets(key string) *kvpb.TxnRequest {
	return &kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{{Is: &kvpb.TxnOp_Get{Get: getCall(key).GetGet()}}}}
}

func prepareCall(a *kvpb.TxnAttempt, txn *kvpb.TxnRequest) *kvpb.Request {
	prepare := &kvpb.TxnPrepareRequest{Attempt: a, Part: &kvpb.TxnPart{Txn: txn}}
	return &kvpb.Request{Session: sessionFor(a, 1), Call: &kvpb.Request_TxnPrepare{TxnPrepare: prepare}}
}

func decideCall(a *kvpb.TxnAttempt, txn *kvpb.TxnRequest) *kvpb.Request {
	decide := &kvpb.TxnDecideRequest{Attempt: a, Part: &kvpb.TxnPart{Txn: txn}, Participants: []uint32{5}}
	return &kvpb.Request{Session: sessionFor(a, 2), Call: &kvpb.Request_TxnDecide{TxnDecide: decide}}
}

func finishCall(a *kvpb.TxnAttempt, commit bool) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_TxnFinish{TxnFinish: &kvpb.TxnFinishRequest{Attempt: a, Commit: commit}}}
}

func abortCall(a *kvpb.TxnAttempt) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_TxnAbort{TxnAbort: &kvpb.TxnAbortRequest{Attempt: a}}}
}

func forgetCall(a *kvpb.TxnAttempt) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_TxnForget{TxnForget: &kvpb.TxnForgetRequest{Attempts: []*kvpb.TxnAttempt{a}}}}
}

func fetchCall(keys ...string) *kvpb.Request {
	fetch := &kvpb.FetchRequest{}
	for _, key := range keys {
		fetch.Keys = append(fetch.Keys, []byte(key))
	}
	return &kvpb.Request{Call: &kvpb.Request_Fetch{Fetch: fetch}}
}

func pageCall(start, end string) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: &kvpb.ScanPageRequest{Start: []byte(start), End: []byte(end)}}}
}

func openTxnsCall() *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_OpenTxns{OpenTxns: &kvpb.OpenTxnsRequest{}}}
}

func unconfirmedGetCall(key string) *kvpb.Request {
	call := getCall(key)
	call.GetGet().Unconfirmed = true
	return call
}

func staleGetCall(key string) *kvpb.Request {
	call := getCall(key)
	call.GetGet().Stale = &kvpb.Stale{MaxAgeMs: 600_000}
	return call
}
