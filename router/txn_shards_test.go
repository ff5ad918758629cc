package router_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
	"github.com/miruvor/miruvor/shard/request"
)

// bank is a router, a Go client and two accounts in different shards. from is at the home.
type bank struct {
	*livetest.Fixture
	client   *client.Client
	from, to string
}

func openBank(t *testing.T, c router.Config) *bank {
	t.Helper()
	h := livetest.Open(t, 3, c)
	keys := livetest.KeysOfStores(h, 2)
	return &bank{h, h.Client(t, client.Options{}), keys[0], keys[1]}
}

func incrementOf(key string, delta int64) *kvpb.TxnOp {
	increment := &kvpb.IncrementRequest{Key: []byte(key), Delta: delta}
	return &kvpb.TxnOp{Is: &kvpb.TxnOp_Write{Write: &kvpb.Write{Is: &kvpb.Write_Increment{Increment: increment}}}}
}

func transferOf(from, to string) *kvpb.TxnRequest {
	return &kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{incrementOf(from, -1), incrementOf(to, 1)}}
}

// firstTransferOf has a comparison, so it shares no transaction with others (X68).
func firstTransferOf(from, to string) *kvpb.TxnRequest {
	txn := transferOf(from, to)
	txn.Compare = []*kvpb.Compare{{Key: []byte(from), Condition: &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}}}}
	return txn
}

func awaitNoOpenTxn(t *testing.T, h *livetest.Fixture) {
	t.Helper()
	waittest.Until(t, "all transactions are finished and forgotten", func() bool {
		parts, commits := h.OpenTxns()
		return parts+commits == 0
	})
}

// abandon lets a second router begin a transfer, and stops it without the given step.
func (b *bank) abandon(t *testing.T, before request.Kind) {
	t.Helper()
	dying := &livetest.Fixture{Cluster: b.Cluster}
	dying.Serve(t, router.Config{Placement: routertest.Placement{Cluster: b.Cluster}, StopTimeout: time.Millisecond})
	waittest.Until(t, "the second router is ready", func() bool { return dying.Router.Ready() == nil })
	var reached atomic.Bool
	b.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		if request.KindOf(r) == before {
			reached.Store(true)
		}
		return nil, reached.Load()
	})
	var caller sync.WaitGroup
	caller.Go(func() { dying.KV.Txn(t.Context(), transferOf(b.from, b.to)) })
	waittest.Until(t, "the step is sent", reached.Load)
	dying.Stop()
	caller.Wait()
	b.Play(nil)
}

func TestATransactionOverShardsCountsAsOneRequest(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		b := openBank(t, router.Config{})
		got, err := b.KV.Txn(t.Context(), transferOf(b.from, b.to))
		if err != nil || !got.Applied || got.Answers[1].GetWrite().GetIncrement().GetVersion() == 0 {
			t.Fatalf("%v, %v", got, err)
		}
		awaitNoOpenTxn(t, b.Fixture)
		synctest.Wait()
		for name, want := range map[string]float64{
			`miruvor_router_requests_total{call="txn",outcome="ok"}`: 1,
			`miruvor_router_transactions_total{outcome="committed"}`: 1,
			`miruvor_router_transaction_attempts_total`:              1,
			`miruvor_router_inflight_requests`:                       0,
			`miruvor_router_inflight_bytes`:                          0,
		} {
			if got := b.Metric(t, name); got != want {
				t.Errorf("%s is %v", name, got)
			}
		}
	})
}

// X24.
func TestStepsAreSentAlthoughManyOtherTransactionsAreNeverAnswered(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		b := openBank(t, router.Config{StopTimeout: time.Millisecond})
		const stuck = 40
		var reached atomic.Int32
		b.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			ops := r.GetTxnPrepare().GetPart().GetTxn().GetThenOps()
			if len(ops) == 0 || string(ops[0].GetWrite().GetIncrement().Key) == b.to {
				return nil, false
			}
			reached.Add(1)
			return nil, true
		})
		ctx, cancel := context.WithCancel(t.Context())
		var callers sync.WaitGroup
		defer callers.Wait()
		defer cancel()
		for i := range stuck {
			callers.Go(func() {
				b.KV.Txn(ctx, firstTransferOf(fmt.Sprintf("{%s}%d", b.from, i), fmt.Sprintf("{%s}%d", b.to, i)))
			})
		}
		waittest.Until(t, "all prepares have arrived", func() bool { return reached.Load() >= stuck })
		if got, err := b.KV.Txn(t.Context(), transferOf(b.from, b.to)); err != nil || !got.Applied {
			t.Errorf("%v, %v", got, err)
		}
	})
}

// X24.
func TestTheSixteenthTransactionWaitsForTheOthers(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		b := openBank(t, router.Config{StopTimeout: time.Millisecond})
		arrived := make(chan time.Time, 1)
		b.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.GetTxnPrepare() == nil {
				return nil, false
			}
			select {
			case arrived <- time.Now():
			default: // a repeat, after the test
			}
			return nil, true
		})
		ctx, cancel := context.WithCancel(t.Context())
		var callers sync.WaitGroup
		defer callers.Wait()
		defer cancel()
		var took time.Duration
		for range 16 {
			synctest.Wait() // a step would leave early with a message that is just being written
			began := time.Now()
			callers.Go(func() { b.KV.Txn(ctx, firstTransferOf(b.from, b.to)) })
			took = (<-arrived).Sub(began)
		}
		if took < 5*time.Millisecond {
			t.Errorf("its step has left after %v", took)
		}
	})
}

func TestBatchGetReadsAtOneMoment(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		b := openBank(t, router.Config{})
		var once sync.Once
		b.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.GetFetch() == nil || string(r.GetFetch().Keys[0]) != b.from {
				return nil, false
			}
			response := apply()
			once.Do(func() { b.Put(t, b.to, "changed") }) // at another store
			return response, true
		})
		keys := [][]byte{[]byte(b.from), []byte(b.to)}
		got, err := b.KV.BatchGet(t.Context(), &kvpb.BatchGetRequest{Keys: keys, OneMoment: true})
		if err != nil || !got.OneMoment || string(got.Answers[1].GetValue().GetValue()) != "changed" {
			t.Errorf("%v, %v", got, err)
		}
		_, err = b.KV.BatchGet(t.Context(), &kvpb.BatchGetRequest{Keys: keys, OneMoment: true, Stale: &kvpb.Stale{}})
		if livetest.ReasonOf(t, err) != kvpb.Reason_REASON_INVALID_ARGUMENT {
			t.Error(err)
		}
	})
}

func TestARequestAtALockCompletesTheTransactionOfADeadRouter(t *testing.T) {
	for before, want := range map[request.Kind]struct{ value, outcome string }{
		request.TxnDecide: {"", "aborted"}, request.TxnFinish: {"1", "committed"},
	} {
		t.Run(want.outcome, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				b := openBank(t, router.Config{})
				b.abandon(t, before)
				if got := b.Get(t, b.to); got != want.value {
					t.Errorf("read %q", got)
				}
				waittest.Until(t, "it is counted", func() bool {
					return b.Metric(t, `miruvor_router_transactions_resolved_total{cause="lock",outcome="`+want.outcome+`"}`) == 1
				})
			})
		})
	}
}

func TestListedTransactionsAreCompletedWithoutARequest(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for before, want := range map[request.Kind]int{request.TxnDecide: 0, request.TxnFinish: 1} {
			b := openBank(t, router.Config{})
			b.abandon(t, before)
			waittest.Until(t, "no part is left", func() bool {
				b.ListAbandoned()
				parts, _ := b.OpenTxns()
				return parts == 0
			})
			b.ListAbandoned()
			awaitNoOpenTxn(t, b.Fixture)
			if from, to := b.Applied(b.from), b.Applied(b.to); from != want || to != want {
				t.Errorf("the writes were applied %d and %d times, want %d", from, to, want)
			}
		}
	})
}

func TestAHomeWithoutALeaderBlocksOnlyTheLockedKeysAndShowsNoLock(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		b := openBank(t, router.Config{})
		b.abandon(t, request.TxnFinish)
		b.Lead(b.ShardOf(b.from), 0)
		b.Put(t, "{"+b.to+"}", "beside the locked key")

		_, read := b.KV.Get(livetest.Within(t, 200*time.Millisecond), &kvpb.GetRequest{Key: []byte(b.to)})
		_, txn := b.KV.Txn(livetest.Within(t, 200*time.Millisecond), transferOf(livetest.KeysOfStores(b.Fixture, 3)[2], b.to))
		for _, err := range []error{read, txn} {
			if d := kvpb.DetailOf(err); d.GetKind() != kvpb.Kind_KIND_REFUSED || d.Lock != nil {
				t.Errorf("%v", d)
			}
		}
		b.Lead(b.ShardOf(b.from), 2)
		if got := b.Get(t, b.to); got != "1" {
			t.Errorf("read %q", got)
		}
	})
}

func TestAWriterAtALockLearnsWhichShardHasNoLeader(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		b := openBank(t, router.Config{})
		b.abandon(t, request.TxnFinish)
		home := b.ShardOf(b.from)
		b.Lead(home, 0)
		// A real store keeps a write waiting at the lock, so the deadline usually passes during an attempt.
		silentFrom := time.Now().Add(3 * time.Second)
		b.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			return nil, r.GetPut() != nil && time.Now().After(silentFrom)
		})
		for _, timeout := range []time.Duration{2 * time.Second, 5 * time.Second} {
			_, err := b.KV.Put(livetest.Within(t, timeout), &kvpb.PutRequest{Key: []byte(b.to)})
			if want := fmt.Sprintf("cannot end while shard %d has no leader", home); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("within %v: %v", timeout, err)
			}
		}
	})
}

func TestAStoppingRouterLeavesNoOpenTransaction(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		b := openBank(t, router.Config{})
		if _, err := b.KV.Txn(t.Context(), transferOf(b.from, b.to)); err != nil {
			t.Fatal(err)
		}
		b.client.Close()
		b.Stop()
		if parts, commits := b.OpenTxns(); parts+commits > 0 {
			t.Errorf("%d parts and %d commits", parts, commits)
		}
	})
}

func TestRightsAreCheckedForAllKeysBeforeTheFirstStep(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		token, secret := access.NewToken("ci")
		ann := &pdpb.User{Name: "ann", Tokens: []*pdpb.Secret{secret}, Grants: []*pdpb.Grant{{Prefix: []byte("key"), Read: true, Write: true}}}
		h := &livetest.Fixture{Cluster: routertest.New(t, 3, 3)}
		h.Serve(t, router.Config{Placement: livetest.FixedPolicy{
			Placement: routertest.Placement{Cluster: h.Cluster}, Policy: &pdpb.AccessPolicy{Enabled: true, Users: []*pdpb.User{ann}},
		}})
		waittest.Until(t, "the router is ready", func() bool { return h.Router.Ready() == nil })
		ctx, keys := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+token), livetest.KeysOfStores(h, 2)

		txn := transferOf(keys[0], keys[1])
		txn.ElseOps = []*kvpb.TxnOp{incrementOf("other", 1)}
		if _, err := h.KV.Txn(ctx, txn); livetest.ReasonOf(t, err) != kvpb.Reason_REASON_PERMISSION_DENIED || h.Messages() > 0 {
			t.Errorf("%v after %d messages", err, h.Messages())
		}
		if _, err := h.KV.Txn(ctx, transferOf(keys[0], keys[1])); err != nil {
			t.Errorf("the steps need rights of their own: %v", err)
		}
	})
}

// Stores restart, leaders move, shards split, and responses are lost. Each transfer also counts
// itself in a key of its own, so the test can tell how often it was applied.
func TestTransfersAreAtomicUnderRandomFaults(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		b := openBank(t, router.Config{})
		var lost atomic.Int64
		b.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			time.Sleep(100 * time.Microsecond) // virtual time advances only while the callers wait
			if !request.NeedsSync(r) || rand.N(20) > 0 {
				return nil, false
			}
			apply()
			lost.Add(1)
			return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_LEADERSHIP_LOST, "deposed")), true
		})
		running, stop := context.WithCancel(t.Context())
		var accounts [][]byte
		for i := range 12 {
			accounts = append(accounts, fmt.Appendf(nil, "account/%d", i))
		}
		var callers sync.WaitGroup
		var outcomes sync.Map // by receipt, the error
		var acknowledged, read atomic.Int64
		for caller := range 4 {
			callers.Go(func() {
				for i := 0; running.Err() == nil; i++ {
					receipt := fmt.Sprint("receipt/", caller, "/", i)
					_, err := b.client.Txn(t.Context(), client.Txn{Then: []client.Op{
						client.IncrementOp(accounts[rand.N(12)], -1), client.IncrementOp(accounts[rand.N(12)], 1), client.IncrementOp([]byte(receipt), 1),
					}})
					if outcomes.Store(receipt, err); err == nil {
						acknowledged.Add(1)
					}
				}
			})
		}
		callers.Go(func() {
			for running.Err() == nil {
				if checkSum(t, b.client.BatchGet(t.Context(), accounts, client.OneMoment())) {
					read.Add(1)
				}
			}
		})
		for round := range int64(8) {
			waittest.Until(t, "there is progress", func() bool { return acknowledged.Load() > 20*round && read.Load() > round && lost.Load() > round })
			disturb(b.Fixture, round%2 == 0)
		}
		stop()
		callers.Wait()

		if !checkSum(t, b.client.BatchGet(t.Context(), accounts, client.OneMoment())) {
			t.Error("the last read failed")
		}
		outcomes.Range(func(receipt, outcome any) bool {
			err, _ := outcome.(error)
			if n := b.Get(t, receipt.(string)); (err == nil && n != "1") || (errors.Is(err, client.ErrRefused) && n != "") || (n != "" && n != "1") {
				t.Errorf("safety violation: %s ended with %v and was applied %q times", receipt, err, n)
			}
			return true
		})
	})
}

// disturb restarts a store, and splits a shard or moves its leader.
func disturb(h *livetest.Fixture, split bool) {
	store := h.Stores[rand.N(3)]
	store.Kill()
	store.Start()
	shards := h.Shards()
	changed := []ident.ShardID{shards[rand.N(len(shards))]}
	if split {
		first, second := h.Split(changed[0])
		changed = []ident.ShardID{first, second}
	}
	for _, id := range changed {
		h.Lead(id, ident.StoreID(rand.N(3)+1))
	}
}

// checkSum reports whether the accounts were read.
func checkSum(t *testing.T, accounts []client.Answer) bool {
	if slices.ContainsFunc(accounts, func(a client.Answer) bool { return a.Err != nil }) {
		return false
	}
	sum := 0
	for _, a := range accounts {
		n, _ := strconv.Atoi(string(a.Record.Value))
		sum += n
	}
	if sum != 0 {
		t.Errorf("safety violation: the accounts add up to %d", sum)
	}
	return true
}
