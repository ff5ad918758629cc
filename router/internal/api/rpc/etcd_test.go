package rpc_test

import (
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
	"github.com/miruvor/miruvor/shard/etcd"
)

func TestSetEtcdCreatesOneHeadAndSetsItsHistory(t *testing.T) {
	h := livetest.Open(t, 3, router.Config{})
	for _, step := range []struct {
		request   *kvpb.SetEtcdRequest
		historyMs uint64 // zero if the request must be refused
	}{
		{&kvpb.SetEtcdRequest{Namespace: "shop", HistoryMs: 5000}, 0},
		{&kvpb.SetEtcdRequest{Namespace: "no name}", Create: true}, 0},
		{&kvpb.SetEtcdRequest{Namespace: "shop", Create: true, HistoryMs: 1}, 0},
		{&kvpb.SetEtcdRequest{Namespace: "shop", Create: true}, etcd.DefaultHistoryMs},
		{&kvpb.SetEtcdRequest{Namespace: "shop", HistoryMs: 5000}, 5000},
		{&kvpb.SetEtcdRequest{Namespace: "shop", Create: true}, 5000},
		{&kvpb.SetEtcdRequest{Namespace: "shop", Create: true, HistoryMs: 6000}, 6000},
		{&kvpb.SetEtcdRequest{Namespace: "shop"}, 6000},
	} {
		got, err := h.KV.SetEtcd(t.Context(), step.request)
		if step.historyMs == 0 {
			if livetest.ReasonOf(t, err) != kvpb.Reason_REASON_INVALID_ARGUMENT {
				t.Fatalf("%v got %v", step.request, err)
			}
			continue
		}
		head, unread := etcd.DecodeHead([]byte(h.Get(t, string(etcd.Prefix(keyspace.EtcdPrefix("shop")).Head()))))
		if err != nil || unread != nil || got.Revision != 1 || head.HistoryMs != step.historyMs {
			t.Fatalf("%v got %v, %v; the head is %+v, %v", step.request, got, err, head, unread)
		}
	}
}
