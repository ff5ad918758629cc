package router_test

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
)

func TestAnUnreadableKeyFailsAloneAndNamesItsStore(t *testing.T) {
	h := open(t, 1, router.Config{})
	h.put(t, "good", "v")
	leader := h.Stores[0].ID
	h.Play(func(store ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		if store != leader || string(r.GetGet().GetKey()) != "bad" {
			return nil, false
		}
		return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_FAULT, "block checksum mismatch")), true
	})
	got, err := h.kv.BatchGet(within(t, 30*time.Second), &kvpb.BatchGetRequest{Keys: [][]byte{[]byte("good"), []byte("bad")}})
	if err != nil {
		t.Fatal(err)
	}
	good, bad := got.Answers[0].GetError(), got.Answers[1].GetError()
	if good != nil || bad.GetReason() != kvpb.Reason_REASON_FAULT || bad.GetStore() != uint64(leader) {
		t.Errorf("got %v, want a value and a FAULT of store %v", got.Answers, leader)
	}
}
