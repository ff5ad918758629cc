package router_test

import (
	"context"
	"encoding/hex"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
	collectorpb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

const (
	parentID      = "b7ad6b7169203331"
	sampledParent = "00-0af7651916cd43dd8448eb211c80319c-" + parentID + "-01"
)

// collector keeps the spans that it receives.
type collector struct {
	collectorpb.UnimplementedTraceServiceServer

	addr   string
	server *grpc.Server
	silent atomic.Bool // it answers no export

	mu    sync.Mutex
	spans []*tracepb.Span
}

func openTraced(t *testing.T, shards int) (*livetest.Fixture, *collector) {
	t.Helper()
	l, err := nettest.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := &collector{addr: l.Addr().String(), server: grpc.NewServer()}
	collectorpb.RegisterTraceServiceServer(c.server, c)
	go c.server.Serve(l)
	t.Cleanup(c.server.Stop)
	return livetest.Open(t, shards, router.Config{OTLPEndpoint: c.addr}), c
}

func (c *collector) Export(ctx context.Context, r *collectorpb.ExportTraceServiceRequest) (*collectorpb.ExportTraceServiceResponse, error) {
	c.mu.Lock()
	c.spans = append(c.spans, r.ResourceSpans[0].ScopeSpans[0].Spans...)
	c.mu.Unlock()
	if c.silent.Load() {
		<-ctx.Done()
	}
	return &collectorpb.ExportTraceServiceResponse{}, nil
}

func (c *collector) childrenOf(id string) []*tracepb.Span {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.spans), func(s *tracepb.Span) bool { return hex.EncodeToString(s.ParentSpanId) != id })
}

// await returns the router's span of a call, and its children. None of them may have the word "secret".
func (c *collector) await(t *testing.T, parent, name string) (call *tracepb.Span, children []*tracepb.Span) {
	t.Helper()
	waittest.Until(t, "the span "+name+" arrives", func() bool {
		for _, s := range c.childrenOf(parent) {
			if s.Name == name {
				call = s
			}
		}
		return call != nil
	})
	children = c.childrenOf(hex.EncodeToString(call.SpanId))
	if all := fmt.Sprint(call, children); len(children) < 2 || strings.Contains(all, "secret") {
		t.Fatalf("want an attempt, and no key or value: %s", all)
	}
	return call, children
}

// describe returns the name of a span and the values of some attributes.
func describe(s *tracepb.Span, keys ...string) string {
	text := s.Name
	for _, a := range s.Attributes {
		switch {
		case !slices.Contains(keys, a.Key):
		case a.Value.GetStringValue() != "":
			text += " " + a.Value.GetStringValue()
		default:
			text += fmt.Sprint(" ", a.Value.GetIntValue())
		}
	}
	return text
}

// openTracedClient sets a global provider until the test ends.
func openTracedClient(t *testing.T, h *livetest.Fixture) (*client.Client, *tracetest.SpanRecorder) {
	t.Helper()
	recorder, previous := tracetest.NewSpanRecorder(), otel.GetTracerProvider()
	otel.SetTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder), sdktrace.WithSampler(sdktrace.ParentBased(sdktrace.AlwaysSample()))))
	t.Cleanup(func() { otel.SetTracerProvider(previous) })
	return h.Client(t, client.Options{Timeout: time.Minute}), recorder
}

func TestTraceOfARetriedPutShowsBothAttempts(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, spans := openTraced(t, 1)
		kv, recorder := openTracedClient(t, h)
		var refused atomic.Bool
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.GetPut() == nil || refused.Swap(true) {
				return nil, false
			}
			h.Lead(h.ShardOf("secret"), 2)
			d := kvpb.Detail(kvpb.Reason_REASON_NOT_LEADER, "another store leads the key secret")
			d.Leader = &kvpb.LeaderHint{Store: 2, Term: 100}
			return kvpb.ErrorResponse(d), true
		})
		if _, err := kv.Put(t.Context(), []byte("secret"), []byte("secret")); err != nil {
			t.Fatal(err)
		}
		put := recorder.Ended()[0]
		attributes := []attribute.KeyValue{attribute.String("db.system.name", "miruvor"), attribute.String("db.operation.name", "put")}
		if put.Name() != "put" || put.SpanKind() != trace.SpanKindClient || !slices.Equal(put.Attributes(), attributes) {
			t.Errorf("the client's span is %s, %v, %v", put.Name(), put.SpanKind(), put.Attributes())
		}
		call, children := spans.await(t, put.SpanContext().SpanID().String(), "put")
		var got []string
		at := call.StartTimeUnixNano
		for _, s := range children {
			got = append(got, describe(s, "miruvor.attempt", "miruvor.shard", "miruvor.store", "error.type"))
			if trace.TraceID(s.TraceId) != put.SpanContext().TraceID() || s.StartTimeUnixNano < at {
				t.Errorf("a span is in another trace, or out of order: %v", s)
			}
			at = s.StartTimeUnixNano
		}
		if want := []string{"queue", "attempt 1 1 1 NOT_LEADER", "queue", "attempt 2 1 2"}; !slices.Equal(got, want) {
			t.Errorf("the children are %q, want %q", got, want)
		}
	})
}

func TestTracesContinueInScansTransactionsAndUnaryCalls(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, spans := openTraced(t, 3)
		kv, recorder := openTracedClient(t, h)
		for _, err := range kv.Scan(t.Context(), client.Range{Prefix: []byte("secret")}) {
			t.Fatal("the scan is not empty:", err)
		}
		if _, err := kv.DeletePrefix(t.Context(), []byte("secret"), nil); err != nil {
			t.Fatal(err)
		}
		if _, err := kv.BatchDump(t.Context(), [][]byte{[]byte("secret")}); err != nil {
			t.Fatal(err)
		}
		for i, name := range []string{"scan", "delete_range", "batch_get"} {
			spans.await(t, recorder.Ended()[i].SpanContext().SpanID().String(), name)
		}

		batch := &kvpb.BatchWriteRequest{Atomic: true}
		for _, key := range livetest.KeysOfStores(h, 2) {
			batch.Writes = append(batch.Writes, &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: []byte(key)}}})
		}
		if _, err := h.KV.BatchWrite(metadata.AppendToOutgoingContext(t.Context(), "traceparent", sampledParent), batch); err != nil {
			t.Fatal(err)
		}
		if _, steps := spans.await(t, parentID, "batch_write"); !strings.Contains(fmt.Sprint(steps), "txn_prepare") {
			t.Errorf("the transaction shows no prepare: %v", steps)
		}
	})
}

func TestTracesOfFailuresHaveTheReasonOnly(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, spans := openTraced(t, 1)
		kv, recorder := openTracedClient(t, h)
		h.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) {
			return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "the key secret is wrong")), true
		})
		if _, err := kv.Put(t.Context(), []byte("secret"), nil); err == nil {
			t.Fatal("the put succeeded")
		}
		put := recorder.Ended()[0]
		if !slices.Contains(put.Attributes(), attribute.String("error.type", "INVALID_ARGUMENT")) || put.Status().Description != "INVALID_ARGUMENT" {
			t.Errorf("the client's span has %v, %v", put.Attributes(), put.Status())
		}
		if call, _ := spans.await(t, put.SpanContext().SpanID().String(), "put"); describe(call, "error.type") != "put INVALID_ARGUMENT" {
			t.Errorf("the router's span is %v", call)
		}
	})
}

func TestTraceContinuesOverHTTP(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, spans := openTraced(t, 1)
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+h.Router.HTTPAddr()+"/v1/kv/secret", strings.NewReader("secret"))
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Traceparent", sampledParent)
		response, err := nettest.HTTPClient().Do(request)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		spans.await(t, parentID, "PUT /v1/kv/{key...}")
	})
}

func TestTracesAreDroppedAndRequestsGoOnWithoutACollector(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, spans := openTraced(t, 1)
		kv, _ := openTracedClient(t, h)
		spans.silent.Store(true)
		waittest.Until(t, "an export hangs", func() bool {
			if _, err := h.KV.Get(metadata.AppendToOutgoingContext(t.Context(), "traceparent", sampledParent), &kvpb.GetRequest{Key: []byte("k")}); err != nil {
				t.Fatal(err)
			}
			return len(spans.childrenOf(parentID)) > 0
		})
		if _, err := kv.Put(t.Context(), []byte("k"), nil); err != nil {
			t.Fatal(err)
		}
		spans.server.Stop()
		waittest.Until(t, "the drops are counted", func() bool {
			return h.Metric(t, `miruvor_router_spans_dropped_total{cause="export_failed"}`) > 0
		})
	})
}
