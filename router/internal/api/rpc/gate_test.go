package rpc_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/testutil/heaptest"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest/livetest"
	"github.com/miruvor/miruvor/shard/command"
)

// smallest has the budgets of a router with the least memory.
var smallest = router.Config{MaxInflightBytes: 32 << 20, MaxHeldBytes: 32 << 20, ScanWindowBytes: 1 << 20, MaxQueueDelay: time.Minute}

var kvMethods = "/" + kvpb.KV_ServiceDesc.ServiceName + "/"

func largestRequests() map[string]proto.Message {
	key, value := make([]byte, command.MaxKey), make([]byte, command.MaxValue)
	ifValue := &kvpb.Condition{Is: &kvpb.Condition_Value{Value: value}}
	put := &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: key, Value: value[:4000]}}}
	batch := &kvpb.BatchWriteRequest{Writes: slices.Repeat([]*kvpb.Write{put}, command.MaxBatch)}
	load := &kvpb.LoadRequest{Key: key, Piece: &kvpb.Piece{Type: kvpb.ValueType_VALUE_TYPE_LIST, Elements: []*kvpb.Element{{Words: [][]byte{value[:4000]}}}}}
	return map[string]proto.Message{
		"Get":            &kvpb.GetRequest{Key: key},
		"Put":            &kvpb.PutRequest{Key: key, Value: value, Condition: ifValue},
		"Delete":         &kvpb.DeleteRequest{Key: key, Condition: ifValue},
		"Increment":      &kvpb.IncrementRequest{Key: key, Condition: ifValue},
		"IncrementFloat": &kvpb.IncrementFloatRequest{Key: key, Delta: "1", Condition: ifValue},
		"Append":         &kvpb.AppendRequest{Key: key, Value: value, Condition: ifValue},
		"SetRange":       &kvpb.SetRangeRequest{Key: key, Value: value, Condition: ifValue},
		"Expire":         &kvpb.ExpireRequest{Key: key, Expiry: &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: 1}}, Condition: ifValue},
		"BatchGet":       &kvpb.BatchGetRequest{Keys: slices.Repeat([][]byte{key}, command.MaxBatch)},
		"BatchWrite":     batch,
		"Txn":            &kvpb.TxnRequest{ThenOps: slices.Repeat([]*kvpb.TxnOp{{Is: &kvpb.TxnOp_Write{Write: put}}}, command.MaxBatch)},
		"Dump":           &kvpb.DumpRequest{Key: key},
		"Load": &kvpb.LoadRequest{
			Key: key, Piece: &kvpb.Piece{Type: kvpb.ValueType_VALUE_TYPE_HASH, Elements: []*kvpb.Element{{Words: [][]byte{key, value}}}},
		},
		"BatchLoad":    &kvpb.BatchLoadRequest{Loads: slices.Repeat([]*kvpb.LoadRequest{load}, command.MaxBatch)},
		"SetGate":      &kvpb.SetGateRequest{Gate: &kvpb.Gate{Epoch: 1, Prefix: []byte("__ns:shop__:")}},
		"SetEtcd":      &kvpb.SetEtcdRequest{Namespace: "shop", Create: true},
		"SetMode":      &kvpb.SetModeRequest{Mode: &kvpb.Mode{Epoch: 1, Note: value[:command.MaxModeNote]}},
		"StandbyWrite": &kvpb.StandbyWriteRequest{Epoch: 1, Call: &kvpb.StandbyWriteRequest_BatchWrite{BatchWrite: batch}},
		"Scan":         &kvpb.ScanRequest{Prefix: key},
		"DeleteRange":  &kvpb.DeleteRangeRequest{Prefix: key},
		"Stream":       &kvpb.Requests{Requests: slices.Repeat([]*kvpb.Request{{Id: 1, Call: &kvpb.Request_BatchWrite{BatchWrite: batch}}}, 2)},
	}
}

// methods returns the full names of the methods of all services that the router lists by reflection.
func methods(t *testing.T, h *livetest.Fixture) (names []string) {
	t.Helper()
	stream, err := reflectionpb.NewServerReflectionClient(h.Conn).ServerReflectionInfo(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	stream.Send(&reflectionpb.ServerReflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_ListServices{}})
	stream.CloseSend()
	list, err := stream.Recv()
	if err != nil {
		t.Fatal(err)
	}
	for _, service := range list.GetListServicesResponse().GetService() {
		found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(service.Name))
		if err != nil {
			t.Fatalf("%s: %v", service.Name, err)
		}
		all := found.(protoreflect.ServiceDescriptor).Methods()
		for i := range all.Len() {
			names = append(names, "/"+service.Name+"/"+string(all.Get(i).Name()))
		}
	}
	if !slices.Contains(names, kvpb.KV_Put_FullMethodName) {
		t.Fatalf("the router lists only %q", names)
	}
	waittest.Until(t, "the reflection call has ended", func() bool { return h.ChargedBytes(t) == 0 })
	return names
}

// The stores are down, so the router alone holds each request while it retries.
func TestEveryKVCallIsChargedForItsLargestRequest(t *testing.T) {
	config := smallest
	config.DefaultTimeout = time.Hour // On a busy machine, the retries of a batch can delay one reading of the metrics by over 10 s.
	h, largest := livetest.Open(t, 1, config), largestRequests()
	for _, store := range h.Stores {
		store.Kill()
	}
	for _, method := range methods(t, h) {
		name, isKV := strings.CutPrefix(method, kvMethods)
		if !isKV || strings.HasPrefix(name, "Watch") { // the request of a watch is small, and takes a slot of its own
			continue
		}
		if strings.Contains(name, "Cut") { // they hold a token of bounded size, which must be valid
			continue
		}
		if strings.HasSuffix(name, "Snapshot") { // GetSnapshot has the next test, and the others hold only a token and bounds
			continue
		}
		t.Run(name, func(t *testing.T) { checkCharge(t, h, method, largest[name], func() {}) })
	}
	runtime.KeepAlive(largest)
}

// A snapshot is lost 2 s after its store, so only virtual time keeps this request waiting for long enough.
func TestGetSnapshotIsChargedForItsLargestRequest(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, smallest)
		snapshot, err := h.KV.CreateSnapshot(t.Context(), &kvpb.CreateSnapshotRequest{})
		if err != nil {
			t.Fatal(err)
		}
		for _, store := range h.Stores {
			store.Kill()
		}
		synctest.Wait()
		request := &kvpb.GetSnapshotRequest{Token: snapshot.Token, Keys: largestRequests()["BatchGet"].(*kvpb.BatchGetRequest).Keys}
		checkCharge(t, h, kvpb.KV_GetSnapshot_FullMethodName, request, synctest.Wait)
		runtime.KeepAlive(request)
	})
}

// checkCharge sends a request while the stores are down, and compares the heap with the charge after settle.
func checkCharge(t *testing.T, h *livetest.Fixture, method string, request proto.Message, settle func()) {
	if request == nil {
		t.Fatal("add this call to largestRequests")
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	probe := heaptest.Start(func() int64 { return h.ChargedBytes(t) })
	stream, err := h.Conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method, grpc.MaxRetryRPCBufferSize(0))
	if err != nil {
		t.Fatal(err)
	}
	stream.SendMsg(request)
	want := max(1, float64(proto.Size(request))*0.99)
	waittest.Until(t, "the request is admitted", func() bool { return h.Metric(t, "miruvor_router_inflight_bytes") >= want })
	settle()
	probe.Sample("while waiting for a store")
	probe.Check(t, 2<<20)
	cancel()
	waittest.Until(t, "nothing is charged", func() bool { return h.ChargedBytes(t) == 0 })
}

// beginCall announces the largest message and sends only its beginning. It returns the status of
// the call, or Canceled when ctx ends.
func beginCall(ctx context.Context, h *livetest.Fixture, method string, beginning []byte) codes.Code {
	transport := nettest.HTTPClient().Transport.(*http.Transport)
	transport.Protocols = new(http.Protocols)
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	body, sender := io.Pipe()
	defer body.Close()
	header := binary.BigEndian.AppendUint32([]byte{0}, callstream.MaxMessageBytes)
	go io.Copy(sender, io.MultiReader(bytes.NewReader(header), bytes.NewReader(beginning)))
	request, _ := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+h.Router.Addr()+method, body)
	request.Header.Set("Content-Type", "application/grpc")
	response, err := transport.RoundTrip(request)
	if err != nil {
		return codes.Canceled
	}
	defer response.Body.Close()
	code, _ := strconv.Atoi(response.Header.Get("Grpc-Status"))
	return codes.Code(code)
}

func TestEveryMethodIsChargedForAnUnfinishedMessage(t *testing.T) {
	slowtest.Skip(t)
	h, beginning := livetest.Open(t, 1, smallest), make([]byte, callstream.MaxMessageBytes-1)
	for _, method := range methods(t, h) {
		t.Run(method, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			probe := heaptest.Start(func() int64 { return h.ChargedBytes(t) })
			go beginCall(ctx, h, method, beginning)
			waittest.Until(t, "the bytes are charged", func() bool { return h.ChargedBytes(t) > 15<<20 })
			probe.Sample("while receiving")
			probe.Check(t, 0)
			if method == kvpb.KV_Put_FullMethodName {
				if code := beginCall(ctx, h, method, beginning); code != codes.ResourceExhausted {
					t.Errorf("a message without room: %v", code)
				}
				h.WantServed(t)
			}
			cancel()
			waittest.Until(t, "nothing is charged", func() bool { return h.ChargedBytes(t) == 0 })
		})
	}
}

func TestKVCallsWithoutCredentialsEndAtTheirHeaders(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.OpenWithPolicy(t, &pdpb.AccessPolicy{Enabled: true})
		for name := range largestRequests() {
			if name == "Stream" {
				continue
			}
			if code := beginCall(t.Context(), h, kvMethods+name, nil); code != codes.Unauthenticated {
				t.Errorf("%s: %v", name, code)
			}
		}
		kv := h.Client(t, client.Options{})
		_, err := kv.Put(t.Context(), []byte("a"), make([]byte, command.MaxValue))
		if failed, ok := errors.AsType[*client.Error](err); !ok || failed.Reason != kvpb.Reason_REASON_UNAUTHENTICATED {
			t.Errorf("a request on a stream: %v", err)
		}
	})
}

func TestAStreamServesAMessageThatOnlyDecodesInParts(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const requests = 150_000
		h := livetest.Open(t, 1, smallest)
		stream, err := h.KV.Stream(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		stream.Send(&kvpb.Requests{Requests: slices.Repeat([]*kvpb.Request{{Id: 1}}, requests)})
		for answered := 0; answered < requests; {
			m, err := stream.Recv()
			if err != nil {
				t.Fatalf("after %d responses: %v", answered, err)
			}
			answered += len(m.Responses)
		}
	})
}

// A scan whose client pauses keeps a record of every shard.
func TestScansOfLargeRecordsShareABudgetAndOneAlwaysFits(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const shards = 6
		h := livetest.Open(t, shards, router.Config{MaxHeldBytes: 16 << 20, DefaultTimeout: time.Minute})
		var asked atomic.Int64
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			record := &kvpb.Record{Key: strconv.AppendInt(nil, asked.Add(1), 10), Value: make([]byte, command.MaxValue)}
			return &kvpb.Response{Answer: &kvpb.Response_ScanPage{ScanPage: &kvpb.ScanPageResponse{Records: []*kvpb.Record{record}}}}, true
		})
		begin := func(ctx context.Context) (grpc.ServerStreamingClient[kvpb.ScanResponse], error) {
			scan, err := h.KV.Scan(ctx, &kvpb.ScanRequest{Loose: true})
			if err == nil {
				_, err = scan.Recv()
			}
			return scan, err
		}
		for range 2 {
			scan, err := begin(t.Context())
			if err != nil {
				t.Fatalf("a scan alone: %v", err)
			}
			if _, err := begin(t.Context()); livetest.ReasonOf(t, err) != kvpb.Reason_REASON_BUSY {
				t.Fatalf("a second scan: %v", err)
			}
			for err == nil {
				_, err = scan.Recv()
			}
			if !errors.Is(err, io.EOF) {
				t.Fatal(err)
			}
		}
	})
}
