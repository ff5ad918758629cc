package untrusted

import (
	"context"
	"runtime"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/net/vtcodec"
	"github.com/miruvor/miruvor/internal/testutil/heaptest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestTheEstimateCoversWhatTinyPartsBecome(t *testing.T) {
	const n = 10_000
	key := make([]byte, 16) // Under the race detector, a shorter one takes as much.
	put := &kvpb.TxnOp{Is: &kvpb.TxnOp_Write{Write: &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: key}}}}}
	read := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}
	nested := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: []*pb.RequestOp{read}}}}
	for name, message := range map[string]proto.Message{
		"keys":               &kvpb.BatchGetRequest{Keys: slices.Repeat([][]byte{key}, n)},
		"puts":               &kvpb.TxnRequest{ThenOps: slices.Repeat([]*kvpb.TxnOp{put}, n)},
		"loads":              &kvpb.BatchLoadRequest{Loads: slices.Repeat([]*kvpb.LoadRequest{{}}, n)},
		"numbers":            &kvpb.DumpRequest{Stretches: make([]uint64, n)},
		"etcd's comparisons": &pb.TxnRequest{Compare: slices.Repeat([]*pb.Compare{{}}, n)},
		"etcd's reads":       &pb.TxnRequest{Success: slices.Repeat([]*pb.RequestOp{read}, n)},
		"etcd's nested Txns": &pb.TxnRequest{Failure: slices.Repeat([]*pb.RequestOp{nested}, n)},
	} {
		t.Run(name, func(t *testing.T) {
			wire, _ := proto.Marshal(message)
			decoded := message.ProtoReflect().New().Interface()
			_, overhead := new(shapes).measure(wire, decoded)
			probe := heaptest.Start(func() int64 { return int64(len(wire) + overhead) })
			if err := vtcodec.Read(wire, decoded); err != nil || overhead > maxOverhead {
				t.Fatalf("%v, with an estimate of %d bytes", err, overhead)
			}
			probe.Sample("after decoding")
			probe.Check(t, 16<<10)
			runtime.KeepAlive([]any{wire, decoded})
		})
	}
}

// BatchGet reports the memory that is reserved for messages while a handler runs, as the number of its answers in KiB.
func (f *fixture) BatchGet(context.Context, *kvpb.BatchGetRequest) (*kvpb.BatchGetResponse, error) {
	return &kvpb.BatchGetResponse{Answers: make([]*kvpb.BatchGetAnswer, f.gate.users.messages.Used()>>10)}, nil
}

func TestTheGrowthOfASmallMessageIsReservedUntilItsHandlerReturns(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t)
		f.known.Store(true)
		for _, keys := range []int{10_000, 1, 50_000, 1000} {
			got, err := f.client.BatchGet(t.Context(), &kvpb.BatchGetRequest{Keys: make([][]byte, keys)})
			if want := budget.Cost(keys*elementOverhead) >> 10; err != nil || len(got.Answers) != want {
				t.Errorf("%d keys hold %d KiB, want %d: %v", keys, len(got.GetAnswers()), want, err)
			}
		}
	})
}

func TestAFullBudgetRefusesManyPartsButNoStreamOfSmallRequests(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t)
		f.known.Store(true)
		messages := &f.gate.users.messages
		messages.ForceAcquire(int(messages.Max))
		defer messages.Release(int(messages.Max))
		if _, err := f.client.BatchGet(t.Context(), &kvpb.BatchGetRequest{Keys: make([][]byte, 10_000)}); status.Code(err) != codes.ResourceExhausted {
			t.Errorf("a call of 20 KB with many keys: %v", err)
		}
		const perPart, parts = budget.FreeBytes / messageOverhead, 20
		stream, _ := f.client.Stream(t.Context())
		stream.Send(&kvpb.Requests{Requests: make([]*kvpb.Request, parts*perPart)})
		for range parts {
			if _, err := stream.Recv(); err != nil {
				t.Fatal(err)
			}
		}
	})
}
