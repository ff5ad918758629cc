package rpc_test

import (
	"bytes"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestAnUnreadableKeyFailsAloneAndNamesItsStore(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		h.Put(t, "good", "v")
		leader := h.Stores[0].ID
		h.Play(func(store ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if store != leader || string(r.GetGet().GetKey()) != "bad" {
				return nil, false
			}
			return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_FAULT, "block checksum mismatch")), true
		})
		got, err := h.KV.BatchGet(livetest.Within(t, 30*time.Second), &kvpb.BatchGetRequest{Keys: [][]byte{[]byte("good"), []byte("bad")}})
		if err != nil {
			t.Fatal(err)
		}
		good, bad := got.Answers[0].GetError(), got.Answers[1].GetError()
		if good != nil || bad.GetReason() != kvpb.Reason_REASON_FAULT || bad.GetStore() != uint64(leader) {
			t.Errorf("got %v, want a value and a FAULT of store %v", got.Answers, leader)
		}
	})
}

// Results are in request order, duplicates and missing keys included. Keys fail independently.
func TestBatchGet(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 16, router.Config{})
		r := &kvpb.BatchGetRequest{}
		for i := range 200 {
			key := fmt.Sprint("key", i%150)
			if i%2 == 0 {
				h.Put(t, key, "of "+key)
			}
			r.Keys = append(r.Keys, []byte(key))
		}
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if string(r.GetGet().GetKey()) != "key7" {
				return nil, false
			}
			return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_WRONG_CLUSTER, "as the test says")), true
		})
		got, err := h.KV.BatchGet(livetest.Within(t, 10*time.Second), r)
		if err != nil || len(got.Answers) != 200 {
			t.Fatalf("%d answers, %v", len(got.GetAnswers()), err)
		}
		for i, a := range got.Answers {
			key := string(r.Keys[i])
			switch {
			case key == "key7":
				if a.GetError().GetReason() != kvpb.Reason_REASON_WRONG_CLUSTER {
					t.Errorf("key7: %v", a)
				}
			case a.GetValue().GetFound() != (i%150%2 == 0):
				t.Errorf("%s: %v", key, a)
			case a.GetValue().GetFound() && string(a.GetValue().Value) != "of "+key:
				t.Errorf("%s: %v", key, a)
			}
		}
	})
}

// Each value that does not fit the response gets an error. The others are returned.
func TestBatchGetOfLargeValues(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		h.Put(t, "big", string(bytes.Repeat([]byte("x"), 4<<20)))
		keys := [][]byte{[]byte("big"), []byte("big"), []byte("big"), []byte("big"), []byte("big")}
		got, err := h.KV.BatchGet(livetest.Within(t, 20*time.Second), &kvpb.BatchGetRequest{Keys: keys})
		if err != nil {
			t.Fatal(err)
		}
		whole, refused := 0, 0
		for _, a := range got.Answers {
			if len(a.GetValue().GetValue()) == 4<<20 {
				whole++
			} else if a.GetError().GetReason() == kvpb.Reason_REASON_TOO_LARGE {
				refused++
			}
		}
		if whole != 2 || refused != 3 {
			t.Errorf("%d values and %d refusals", whole, refused)
		}
	})
}

// A batch stops fetching large values once its response is full.
func TestABatchOfLargeValuesStopsWhenItIsFull(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const length = 300 << 10
		h := livetest.Open(t, 4, router.Config{})
		h.Put(t, "large", strings.Repeat("v", length))
		var fetched atomic.Int64
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.LongestValue == 0 {
				fetched.Add(1)
			}
			return nil, false
		})
		keys := make([][]byte, 500)
		for i := range keys {
			keys[i] = []byte("large")
		}
		got, err := h.KV.BatchGet(livetest.Within(t, 30*time.Second), &kvpb.BatchGetRequest{Keys: keys})
		if err != nil {
			t.Fatal(err)
		}
		values := 0
		for _, a := range got.Answers {
			if len(a.GetValue().GetValue()) == length {
				values++
			} else if a.GetError().GetReason() != kvpb.Reason_REASON_TOO_LARGE {
				t.Fatal(a)
			}
		}
		if n := fetched.Load(); values != 37 || n > 200 {
			t.Errorf("%d values came, and %d were fetched", values, n)
		}
	})
}
