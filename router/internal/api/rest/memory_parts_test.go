package rest

import (
	"context"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/heaptest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestTinyOperationsAreCharged(t *testing.T) {
	operations := "[" + strings.Repeat(`{"op":"delete","key":"a"},`, maxOperations-1) + `{"op":"delete","key":"a"}]`
	for path, body := range map[string]string{"/v1/batch": `{"operations":` + operations + "}", "/v1/txn": `{"then":` + operations + "}"} {
		kv := &probedParts{}
		h, err := newHandler(Config{KV: kv})
		if err != nil {
			t.Fatal(err)
		}
		kv.probe = heaptest.Start(h.budget.Used)
		h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, path, strings.NewReader(body)))
		kv.probe.Check(t, 64<<10)
		if used := h.budget.Used(); used != 0 {
			t.Errorf("%s: %d bytes remain charged", path, used)
		}
	}
}

// probedParts measures the heap while a store is asked, and then refuses.
type probedParts struct{ largestKV }

func (kv *probedParts) Do(_ context.Context, r *kvpb.Request) (*kvpb.Response, error) {
	kv.sample(r)
	runtime.KeepAlive(r)
	return nil, kvpb.Errorf(kvpb.Reason_REASON_BUSY, "busy")
}

func (kv *probedParts) BatchWrite(ctx context.Context, r *kvpb.BatchWriteRequest) (*kvpb.BatchWriteResponse, error) {
	_, err := kv.Do(ctx, &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: r}})
	return nil, err
}

func TestBracesInStringsAreNoObjects(t *testing.T) {
	if n := countObjects([]byte(`{"then":[{"value":"{\"a\":{}}\\"},{}]}`)); n != 3 {
		t.Errorf("%d objects, want 3", n)
	}
}
