package rest

import (
	"bytes"
	"context"
	"encoding/base64"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/heaptest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/watch"
	"github.com/miruvor/miruvor/shard/command"
)

func TestEveryRouteIsChargedForItsLargestRequestAndResponse(t *testing.T) {
	key := strings.Repeat("%00", command.MaxKey)
	put := `{"op":"put","key":"a","return_previous":true,"value_base64":"` + base64.StdEncoding.EncodeToString(make([]byte, 8<<10)) + `"},`
	operations := "[" + strings.Repeat(put, maxOperations-2) + `{"op":"get","key":"a"},{"op":"get","key":"a"}]`
	largest := map[string]struct{ path, body string }{
		"GET /v1/kv/{key...}":         {"/v1/kv/" + key, ""},
		"PUT /v1/kv/{key...}":         {"/v1/kv/" + key + "?return_previous=true", strings.Repeat("v", command.MaxValue)},
		"DELETE /v1/kv/{key...}":      {"/v1/kv/" + key + "?return_previous=true", ""},
		"POST /v1/increment/{key...}": {"/v1/increment/" + key, ""},
		"GET /v1/collection/{key...}": {"/v1/collection/" + key, ""},
		"POST /v1/batch":              {"/v1/batch", `{"operations":` + operations + "}"},
		"POST /v1/txn":                {"/v1/txn", `{"then":` + operations + "}"},
		"GET /v1/scan":                {"/v1/scan?prefix=" + key, ""},
		"GET /v1/watch":               {"/v1/watch?prefix=" + key, ""},
		"GET /v1/openapi.json":        {"/v1/openapi.json", ""},
		"GET /{$}":                    {"/", ""},
		"GET /read/{key}":             {"/read/" + key, ""},
		"POST /write/{key}/{value}":   {"/write/" + key + "/" + strings.Repeat(key, 4), ""},
		"PUT /update/{key}/{value}":   {"/update/" + key + "/" + strings.Repeat(key, 4), ""},
		"DELETE /delete/{key}":        {"/delete/" + key, ""},
	}
	kv := &largestKV{}
	h, err := newHandler(Config{KV: kv, Watch: watchLargest, MaxBodyBytes: 32 << 20})
	if err != nil {
		t.Fatal(err)
	}
	for _, route := range append(h.routes(), h.originalRoutes()...) {
		name := route.method + " " + route.pattern
		t.Run(name, func(t *testing.T) {
			form, ok := largest[name]
			if !ok {
				t.Fatal("add the largest request of this route")
			}
			kv.probe = heaptest.Start(func() int64 { return h.budget.Used() + int64(kv.admitted) })
			w := &probedWriter{statusOnly{header: http.Header{}}, kv.probe}
			h.ServeHTTP(w, httptest.NewRequest(route.method, form.path, strings.NewReader(form.body)))
			kv.probe.Check(t, 1<<20)
			if (w.status != http.StatusOK && w.status != http.StatusPreconditionFailed) || h.budget.Used() != 0 {
				t.Errorf("status %d, and %d bytes remain charged", w.status, h.budget.Used())
			}
		})
	}
	runtime.KeepAlive(largest)
}

type probedWriter struct {
	statusOnly

	probe *heaptest.Probe
}

func (w *probedWriter) Write(b []byte) (int, error) {
	w.probe.Sample("while responding")
	runtime.KeepAlive(b)
	return len(b), nil
}

func (*probedWriter) SetWriteDeadline(time.Time) error { return nil }
func (*probedWriter) Flush()                           {}

// largestKV answers with the largest values. Their zero bytes take most room in JSON.
type largestKV struct {
	probe    *heaptest.Probe
	admitted int // what the router charges for the request in flight
}

func (kv *largestKV) sample(request interface{ SizeVT() int }) {
	kv.admitted = request.SizeVT()
	kv.probe.Sample("while asking a store")
	kv.admitted = 0
}

func largestRecord(wanted bool) *kvpb.Record {
	if !wanted {
		return nil
	}
	return &kvpb.Record{Key: []byte("a"), Value: make([]byte, command.MaxValue)}
}

func watchLargest(_ context.Context, _ *kvpb.WatchRequest, sink watch.Sink) error {
	charged := (1 + sink.Copies) * command.MaxValue
	sink.Budget.TryAcquireSparing(charged)
	change := &kvpb.Change{Kind: kvpb.ChangeKind_CHANGE_KIND_PUT, Key: []byte("a"), Value: make([]byte, command.MaxValue)}
	return sink.Send(&kvpb.WatchResponse{Changes: []*kvpb.Change{change}}, charged)
}

func largestValue() *kvpb.GetResponse {
	return &kvpb.GetResponse{Found: true, Value: make([]byte, command.MaxValue)}
}

func (kv *largestKV) Do(_ context.Context, r *kvpb.Request) (*kvpb.Response, error) {
	kv.sample(r)
	answer := &kvpb.Response{}
	switch call := r.Call.(type) {
	case *kvpb.Request_Get:
		answer.Answer = &kvpb.Response_Get{Get: largestValue()}
	case *kvpb.Request_Put:
		answer.Answer = &kvpb.Response_Put{Put: &kvpb.PutResponse{Applied: true, Previous: largestRecord(call.Put.ReturnPrevious)}}
	case *kvpb.Request_Delete:
		answer.Answer = &kvpb.Response_Delete{Delete: &kvpb.DeleteResponse{Existed: true, Previous: largestRecord(call.Delete.ReturnPrevious)}}
	case *kvpb.Request_Increment:
		answer.Answer = &kvpb.Response_Increment{Increment: &kvpb.IncrementResponse{Previous: largestRecord(true)}}
	case *kvpb.Request_Txn:
		answer.Answer = &kvpb.Response_Txn{Txn: &kvpb.TxnResponse{Answers: []*kvpb.TxnAnswer{
			{Is: &kvpb.TxnAnswer_Get{Get: largestValue()}}, {Is: &kvpb.TxnAnswer_Get{Get: largestValue()}},
		}}}
	}
	return answer, nil
}

func (kv *largestKV) BatchGet(_ context.Context, r *kvpb.BatchGetRequest) (*kvpb.BatchGetResponse, error) {
	got := &kvpb.BatchGetResponse{}
	for range r.Keys {
		got.Answers = append(got.Answers, &kvpb.BatchGetAnswer{Is: &kvpb.BatchGetAnswer_Value{Value: largestValue()}})
	}
	return got, nil
}

func (kv *largestKV) BatchWrite(_ context.Context, r *kvpb.BatchWriteRequest) (*kvpb.BatchWriteResponse, error) {
	kv.sample(r)
	got := &kvpb.BatchWriteResponse{}
	for i := range r.Writes {
		got.Answers = append(got.Answers, &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Put{Put: &kvpb.PutResponse{Previous: largestRecord(i < 2)}}})
	}
	return got, nil
}

func (*largestKV) Dump(context.Context, *kvpb.DumpRequest) (*kvpb.DumpResponse, error) {
	words := make([][]byte, 1<<16)
	words[0], words[3] = []byte("entry"), make([]byte, command.MaxValue)
	return &kvpb.DumpResponse{Piece: &kvpb.Piece{Type: kvpb.ValueType_VALUE_TYPE_STREAM, Elements: []*kvpb.Element{{Words: words}}}}, nil
}

func (*largestKV) Records(_ context.Context, _ *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error {
	return send(&kvpb.ScanResponse{Records: []*kvpb.Record{largestRecord(true)}})
}

func TestJSONInPartsEqualsJSONAtOnce(t *testing.T) {
	text, binary := bytes.Repeat([]byte("a\x00\"<€😀\u2028\n"), 3000), bytes.Repeat([]byte{0xff}, 10_001)
	answers := []any{
		nil,
		found{},
		incremented{Value: "1"},
		failed{failureOf(invalid("no \xff"))},
		foundOf(&kvpb.GetResponse{Found: true}), foundOf(&kvpb.GetResponse{Found: true, Value: text, Version: 7, ExpiryMs: 1}),
		written{Existed: new(false), Previous: recordOf(&kvpb.Record{Key: text, Value: binary}, false)},
	}
	for _, body := range []any{batchResponse{Answers: answers, bytes: 1}, txnResponse{FailedOp: new(uint32(0)), Answers: []any{}}} {
		var got, want strings.Builder
		encoder(&want).Encode(body)
		if err := encodeInParts(&got, body); err != nil || got.String()+"\n" != want.String() {
			t.Errorf("%v\ngot  %.300s\nwant %.300s", err, &got, &want)
		}
	}
}

func TestAScanMixesLargeAndSmallRecords(t *testing.T) {
	h, large := open(t, Config{}), strings.Repeat("v", 2*partBytes)
	for key, value := range map[string]string{"a": large, "b": "1", "c": large, "d": large} {
		h.do("PUT", "/v1/kv/"+key, value)
	}
	if got := h.do("GET", "/v1/scan", ""); strings.Count(got.body, large) != 3 { // do validates the JSON
		t.Errorf("%.200s", got.body)
	}
}

func TestHTTP2RequestsAreBounded(t *testing.T) {
	h, err := newHandler(Config{KV: newStore()})
	if err != nil {
		t.Fatal(err)
	}
	statusOf := func(version int) int {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil)
		r.ProtoMajor = version
		h.ServeHTTP(w, r)
		return w.Code
	}
	h.multiplexed.ForceAcquire(int(h.multiplexed.Max) - 1)
	for range 2 {
		if statusOf(2) != http.StatusOK {
			t.Error("the last place is not free")
		}
	}
	h.multiplexed.ForceAcquire(1)
	if statusOf(2) != http.StatusTooManyRequests || statusOf(1) != http.StatusOK {
		t.Error("only HTTP/2 should be refused")
	}
}

func TestAWatchLeavesItsPlaceToOtherHTTP2Requests(t *testing.T) {
	var h *handler
	during := int64(-1)
	h, err := newHandler(Config{KV: newStore(), Watch: func(context.Context, *kvpb.WatchRequest, watch.Sink) error {
		during = h.multiplexed.Used()
		return nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	r := httptest.NewRequest(http.MethodGet, watchPath, nil)
	r.ProtoMajor = 2
	h.ServeHTTP(httptest.NewRecorder(), r)
	if after := h.multiplexed.Used(); during != 0 || after != 0 {
		t.Errorf("%d places are taken during the watch, and %d after it", during, after)
	}
}
