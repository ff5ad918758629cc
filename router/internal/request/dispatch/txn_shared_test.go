package dispatch_test

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

const callers = 32

// keysOf returns two keys in different shards, which no other caller has.
func (b *burst) keysOf(caller int) [2]string {
	keys := [2]string{fmt.Sprint(caller, "/")}
	for i := 0; keys[1] == "" || b.ShardOf(keys[0]) == b.ShardOf(keys[1]); i++ {
		keys[1] = fmt.Sprint(caller, "/", i)
	}
	return keys
}

func increments(keys [2]string, by int) (writes []*kvpb.Write) {
	for _, key := range keys {
		writes = append(writes, &kvpb.Write{Is: &kvpb.Write_Increment{Increment: &kvpb.IncrementRequest{Key: []byte(key), Delta: int64(by)}}})
	}
	return writes
}

func atomicBatch(writes []*kvpb.Write) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: &kvpb.BatchWriteRequest{Atomic: true, Writes: writes}}}
}

func txnOf(writes []*kvpb.Write) *kvpb.Request {
	txn := &kvpb.TxnRequest{}
	for _, w := range writes {
		txn.ThenOps = append(txn.ThenOps, &kvpb.TxnOp{Is: &kvpb.TxnOp_Write{Write: w}})
	}
	return &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}
}

func getsOf(keys [2]string) *kvpb.Request {
	txn := &kvpb.TxnRequest{}
	for _, key := range keys {
		txn.ThenOps = append(txn.ThenOps, &kvpb.TxnOp{Is: &kvpb.TxnOp_Get{Get: &kvpb.GetRequest{Key: []byte(key)}}})
	}
	return &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}
}

// startAll starts a request for each caller at once, and waits for the responses.
func (b *burst) startAll(request func(caller int) *kvpb.Request) (responses [callers]*kvpb.Response) {
	var answered sync.WaitGroup
	for i := range callers {
		answered.Add(1)
		b.dispatcher.Start(b.ctx, request(i), time.Now().Add(5*time.Second), func(r *kvpb.Response) {
			responses[i] = r
			answered.Done()
		})
	}
	answered.Wait()
	b.dispatcher.Drain(context.Background())
	return responses
}

func (b *burst) attempts() float64 {
	families, _ := b.registry.Gather()
	for _, family := range families {
		if family.GetName() == "miruvor_router_transaction_attempts_total" {
			return family.Metric[0].GetCounter().GetValue()
		}
	}
	return 0
}

func (b *burst) valueOf(key string) string {
	return string(b.Inspect(b.ShardOf(key), &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte(key)}}}).GetGet().GetValue())
}

func TestBatchesAndTxnsShareACommitAndGetTheirOwnAnswers(t *testing.T) {
	withBurst(t, func(t *testing.T, b *burst) {
		responses := b.startAll(func(i int) *kvpb.Request {
			if i%2 == 0 {
				return atomicBatch(increments(b.keysOf(i), i))
			}
			return txnOf(increments(b.keysOf(i), i))
		})
		for i, r := range responses {
			answers := r.GetBatchWrite().GetAnswers()
			for _, a := range r.GetTxn().GetAnswers() {
				answers = append(answers, a.GetWrite())
			}
			if len(answers) != 2 || (r.GetTxn() == nil) != (i%2 == 0) {
				t.Fatalf("caller %d got %v", i, r)
			}
			for _, a := range answers {
				if got := a.GetIncrement(); got.GetValue() != int64(i) || got.GetVersion() == 0 {
					t.Errorf("caller %d got %v", i, a)
				}
			}
		}
		if got := b.attempts(); got != 8+1 {
			t.Errorf("%v attempts, want eight alone and one for the rest", got)
		}
	})
}

func TestIncrementsOfTheSameKeysWaitInOrderAndNeverAbort(t *testing.T) {
	withBurst(t, func(t *testing.T, b *burst) {
		for i, r := range b.startAll(func(int) *kvpb.Request { return txnOf(increments(b.keysOf(0), 1)) }) {
			if answers := r.GetTxn().GetAnswers(); len(answers) != 2 || answers[1].GetWrite().GetIncrement().GetValue() != int64(i+1) {
				t.Errorf("caller %d got %v", i, r)
			}
		}
		if got := b.attempts(); got != 2 {
			t.Errorf("%v attempts, want 2", got)
		}
	})
}

func TestOnlyTheMemberThatCausesARollbackFails(t *testing.T) {
	withBurst(t, func(t *testing.T, b *burst) {
		const culprit = 20
		text := b.keysOf(culprit)[1]
		b.Inspect(b.ShardOf(text), &kvpb.Request{Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{Key: []byte(text), Value: []byte("text")}}})
		for i, r := range b.startAll(func(i int) *kvpb.Request { return txnOf(increments(b.keysOf(i), 1)) }) {
			value := b.valueOf(b.keysOf(i)[0])
			if want := i != culprit; r.GetTxn() == nil || r.GetTxn().Applied != want || (want && value != "1") || (!want && value != "") {
				t.Errorf("caller %d got %v, and its key holds %q", i, r, value)
			}
		}
	})
}

func TestNoMemberRunsAgainWhileTheSharedCommitIsInDoubt(t *testing.T) {
	withBurst(t, func(t *testing.T, b *burst) {
		b.Play(func(_ ident.StoreID, r *kvpb.Request, serve func() *kvpb.Response) (*kvpb.Response, bool) {
			isShared := len(r.GetTxnDecide().GetPart().GetTxn().GetThenOps()) > 1
			if isShared {
				serve()
			}
			return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_FAULT, "the home is broken")), isShared || r.GetTxnAbort() != nil
		})
		responses := b.startAll(func(int) *kvpb.Request { return txnOf(increments(b.keysOf(0), 1)) })
		for _, r := range responses[1:] {
			if d := r.GetError(); d == nil || d.Kind == kvpb.Kind_KIND_REFUSED {
				t.Fatalf("safety violation: a member of the commit got %v", r)
			}
		}
		if got := b.attempts(); got != 2 {
			t.Errorf("%v attempts, want 2", got)
		}
	})
}

func TestAWriteInAClientsSessionTakesEffectOnceBesideOthers(t *testing.T) {
	withBurst(t, func(t *testing.T, b *burst) {
		sentMs := uint64(time.Now().UnixMilli())
		for range 2 {
			b.startAll(func(i int) *kvpb.Request {
				r := txnOf(increments(b.keysOf(i), 1))
				r.Session = &kvpb.Session{Client: uint64(1 + i), Sequence: 1, FirstSentMs: sentMs}
				return r
			})
		}
		for i := range callers {
			if got := b.valueOf(b.keysOf(i)[1]); got != "1" {
				t.Errorf("safety violation: the counter of caller %d is %q", i, got)
			}
		}
	})
}

func TestMembersAreCheckedSingly(t *testing.T) {
	withBurst(t, func(t *testing.T, b *burst) {
		users := guard.Open()
		users.Enforce(&pdpb.AccessPolicy{Enabled: true, Users: []*pdpb.User{
			{Name: "default", Anonymous: true, Grants: []*pdpb.Grant{{Prefix: []byte("1"), Read: true, Write: true}}},
		}})
		b.ctx = admitted(t.Context(), users.NewCaller(protocol.Redis, &net.TCPAddr{}))
		for i, r := range b.startAll(func(i int) *kvpb.Request { return txnOf(increments(b.keysOf(i), 1)) }) {
			key := b.keysOf(i)[0]
			if allowed := key[0] == '1'; r.GetTxn().GetApplied() != allowed || (b.valueOf(key) != "") != allowed {
				t.Errorf("caller %d got %v", i, r)
			}
		}
		if got := b.attempts(); got != 8+1 {
			t.Errorf("%v attempts for 11 allowed callers, want eight alone and one for the rest", got)
		}
	})
}

func TestReadsShareTheirFetchesButNoRecord(t *testing.T) {
	withBurst(t, func(t *testing.T, b *burst) {
		keys := [2]string{"0"}
		for i := 1; keys[1] == "" || b.ShardOf(keys[0]) == b.ShardOf(keys[1]); i++ {
			keys[1] = fmt.Sprint(i)
		}
		for i, r := range b.startAll(func(int) *kvpb.Request { return getsOf(keys) }) {
			record := r.GetTxn().GetAnswers()[1].GetGet()
			if string(record.GetValue()) != keys[1] {
				t.Fatalf("caller %d got %v", i, r)
			}
			record.Value = nil
		}
		if got := b.fetched.Load(); got != (8+1)*2*2 {
			t.Errorf("%d keys were fetched, want two twice for nine transactions", got)
		}
	})
}
