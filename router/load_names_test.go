package router_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router"
)

func TestTheLinksOfRoutersAreListedWithAName(t *testing.T) {
	two := openTwo(t, router.Config{})
	waittest.Until(t, "each router has named the link of the other, and no client", func() bool {
		r, err := two.service().ListClients(two.as("admin"), &loadpb.ListClientsRequest{Filter: &loadpb.ClientFilter{Name: "miruvor-router"}})
		return err == nil && r.Total == 2 && r.Clients[0].Router != r.Clients[1].Router
	})
}

func TestASlowRequestHasTheNameThatItsUserKnows(t *testing.T) {
	two := openTwo(t, router.Config{SlowRequest: time.Nanosecond})
	two.redis(two.a, "ann").Do("hset", "ann/h", "f", "v")
	two.redis(two.a, "ann").Do("scan", "0")
	var calls []string
	for _, slow := range two.load("ann").SlowRequests {
		calls = append(calls, slow.Call)
	}
	if slices.Sort(calls); !slices.Equal(slices.Compact(calls), []string{"collection_write", "scan"}) {
		t.Errorf("the calls are %v", calls)
	}
}

func TestTransactionsThatOnlyReadAreCountedApart(t *testing.T) {
	h := open(t, 4, router.Config{})
	get := func(key string) *kvpb.TxnOp {
		return &kvpb.TxnOp{Is: &kvpb.TxnOp_Get{Get: &kvpb.GetRequest{Key: []byte(key)}}}
	}
	put := &kvpb.TxnOp{Is: &kvpb.TxnOp_Write{Write: &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: []byte("a")}}}}}
	for _, ops := range [][]*kvpb.TxnOp{{get("a")}, {get("a"), get("b"), get("c")}, {get("a"), put}} {
		if _, err := h.kv.Txn(t.Context(), &kvpb.TxnRequest{ThenOps: ops}); err != nil {
			t.Fatal(err)
		}
	}
	all, readOnly := h.metric(t, `miruvor_router_requests_total{call="txn",outcome="ok"}`), h.metric(t, "miruvor_router_read_only_txns_total")
	if all != 3 || readOnly != 2 {
		t.Errorf("%v of %v transactions have only read", readOnly, all)
	}
}

func TestAnHTTPBatchWithTypesReadsACollectionWithoutAnError(t *testing.T) {
	h := open(t, 2, router.Config{})
	mustLoad(t, h.goClient(t), "h", hashPiece(0, 1, true))
	h.put(t, "s", "text")
	for _, flags := range []string{`"with_types":true`, `"with_types":true,"one_moment":true`} {
		status, body := h.web(t, http.MethodPost, "/v1/batch", `{`+flags+`,"operations":[{"op":"get","key":"h"},{"op":"get","key":"s"}]}`)
		if status != http.StatusOK || !strings.Contains(body, `{"found":true,"type":"hash","version"`) || !strings.Contains(body, `{"found":true,"value":"text"`) {
			t.Errorf("%s: %d %s", flags, status, body)
		}
	}
}
