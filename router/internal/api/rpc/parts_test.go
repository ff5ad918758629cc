package rpc_test

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/heaptest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/request"
)

func TestCallsAreChargedForTheirTinyParts(t *testing.T) {
	txn := &kvpb.TxnRequest{Quiet: true}
	for i := range command.MaxTxnKeys {
		key := fmt.Append(nil, i)
		txn.Compare = append(txn.Compare, &kvpb.Compare{Key: key, Condition: &kvpb.Condition{Is: &kvpb.Condition_Version{Version: 1}}})
		txn.ThenOps = append(txn.ThenOps, &kvpb.TxnOp{Is: &kvpb.TxnOp_Write{Write: &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: key}}}}})
	}
	list := &kvpb.Piece{Type: kvpb.ValueType_VALUE_TYPE_LIST, Elements: slices.Repeat([]*kvpb.Element{{Words: [][]byte{[]byte("element")}}}, 60_000)}
	for name, request := range map[string]proto.Message{"Txn": txn, "Load": &kvpb.LoadRequest{Key: []byte("k"), Piece: list}} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				h := livetest.Open(t, 4, smallest)
				for _, store := range h.Stores {
					store.Kill()
				}
				synctest.Wait()
				checkChargeOfParts(t, h, kvMethods+name, request)
			})
		})
	}
	runtime.KeepAlive([]any{txn, list})
}

func checkChargeOfParts(t *testing.T, h *livetest.Fixture, method string, request proto.Message) {
	probe := heaptest.Start(func() int64 { return h.ChargedBytes(t) })
	ended := make(chan error, 1)
	go func() { ended <- h.Conn.Invoke(t.Context(), method, request, &kvpb.Response{}) }()
	synctest.Wait()
	if len(ended) > 0 {
		t.Fatalf("the call does not wait: %v", <-ended)
	}
	probe.Sample("while waiting for a store")
	probe.Check(t, 2<<20)
}

// Each call has one key that gets no answer, and holds the answers of its other keys meanwhile.
func TestWaitingBatchGetsAreChargedForTheirAnswers(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{MaxHeldBytes: 16 << 20, DefaultTimeout: time.Minute})
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			return nil, string(request.Key(r)) == "slow" || slices.ContainsFunc(r.GetFetch().GetKeys(), func(key []byte) bool { return string(key) == "slow" })
		})
		batch := &kvpb.BatchGetRequest{Keys: append([][]byte{[]byte("slow")}, slices.Repeat([][]byte{[]byte("k")}, command.MaxBatch-1)...)}
		ended := make(chan error, 56)
		for range cap(ended) {
			go func() {
				_, err := h.KV.BatchGet(t.Context(), batch)
				ended <- err
			}()
			synctest.Wait()
		}
		if len(ended) == 0 || livetest.ReasonOf(t, <-ended) != kvpb.Reason_REASON_BUSY {
			t.Error("57,000 answers fit into 16 MiB")
		}
	})
}
