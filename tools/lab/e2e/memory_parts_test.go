package e2e

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

const (
	partsRouterMemory memory.Size = 512 * memory.MiB
	partsClients                  = 100
	// partsPatience only ends a test that has failed. The log has the times.
	partsPatience = time.Minute
)

// partsLoad is a request of very many tiny parts, which partsClients clients send at once.
type partsLoad struct {
	name  string
	valid bool // it must be served when it comes alone
	// send returns an error unless the request was served or refused.
	send func(ctx context.Context) (served bool, _ error)
}

// Each load gets a new router, so that the peak is its own.
func TestMemoryLimitHoldsForRequestsOfManyTinyParts(t *testing.T) {
	skipIfShort(t)
	c, etcdAddr := planCluster(t, 1, 4, "--memory=1GiB"), planner(t).NewAddr()
	c.router.spec.Args = append(c.router.spec.Args, "--etcd-addr="+etcdAddr, "--memory="+partsRouterMemory.String())
	if err := c.router.limitMemory(int64(partsRouterMemory)); err != nil {
		t.Logf("the router gets --memory and no cgroup: %v", err)
	}
	c.begin()
	c.ctl("namespace", "create", "etcd", "--etcd")
	for _, load := range slices.Concat(etcdPartsLoads(etcdAddr), ownPartsLoads(c.router), redisPartsLoads(c.router.redis)) {
		t.Run(load.name, func(t *testing.T) {
			c.router.kill()
			c.router.start()
			eventuallyReady(t, time.Minute, "the router", c.router.ready)
			load.run(t, redistest.Dial(t, c.router.redis))
			newcomer := newEveryProtocol(t, c.router)
			eventually(t, time.Minute, "the router serves", func() error { return newcomer.roundTrip(100) })
			peak := c.router.peakResidentBytes()
			t.Logf("at most %d MiB of %v were resident", peak/memory.MiB, partsRouterMemory)
			if peak > int(partsRouterMemory) {
				t.Error("the router exceeded its memory")
			}
		})
	}
}

func (l partsLoad) run(t *testing.T, neighbour *redistest.Conn) {
	ctx, cancel := context.WithTimeout(t.Context(), partsPatience)
	defer cancel()
	var mu sync.Mutex
	var clients sync.WaitGroup
	served, failures, began := 0, map[string]int{}, time.Now()
	for range partsClients {
		clients.Go(func() {
			ok, err := l.send(ctx)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				failures[fmt.Sprintf("%.100v", err)]++
			} else if ok {
				served++
			}
		})
	}
	go func() { clients.Wait(); cancel() }()
	var longest time.Duration
	shed := 0
	for asks := time.Tick(20 * time.Millisecond); ctx.Err() == nil; {
		asked := <-asks
		if neighbour.Do("get", "neighbour")[0] == '-' { // That depends on the machine's speed.
			shed++
		}
		longest = max(longest, time.Since(asked))
	}
	clients.Wait()
	t.Logf("%d of %d were served, all ended within %.1f s, and a neighbour waited for at most %.2f s and got %d errors",
		served, partsClients, time.Since(began).Seconds(), longest.Seconds(), shed)
	if len(failures) > 0 {
		t.Errorf("some were neither served nor refused: %q", slices.Sorted(maps.Keys(failures))[:min(3, len(failures))])
	}
	alone, leave := context.WithTimeout(t.Context(), partsPatience)
	defer leave()
	eventually(t, partsPatience, "the outcome of one request alone", func() error {
		ok, err := l.send(alone)
		if err == nil && ok != l.valid {
			return fmt.Errorf("served: %v", ok)
		}
		return err
	})
}

func etcdPartsLoads(addr string) []partsLoad {
	// Three levels of 31 operations are within all limits.
	var reads func(prefix string, levels int) *pb.TxnRequest
	reads = func(prefix string, levels int) *pb.TxnRequest {
		txn := &pb.TxnRequest{}
		for i := range 31 {
			key := prefix + string(rune('A'+i))
			op := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte(key)}}}
			if levels > 1 {
				op.Request = &pb.RequestOp_RequestTxn{RequestTxn: reads(key, levels-1)}
			}
			txn.Success = append(txn.Success, op)
		}
		return txn
	}
	valid, empty := reads("", 3), &pb.TxnRequest{Compare: slices.Repeat([]*pb.Compare{{}}, 120_000)}
	return []partsLoad{
		{"etcd/reads", true, invoker(addr, pb.KV_Txn_FullMethodName, valid)},
		{"etcd/comparisons", false, invoker(addr, pb.KV_Txn_FullMethodName, empty)},
		{"gateway/reads", true, poster(addr+"/v3/kv/txn", protojson.MarshalOptions{UseProtoNames: true}.Format(valid))},
		{"gateway/comparisons", false, poster(addr+"/v3/kv/txn", protojson.MarshalOptions{UseProtoNames: true}.Format(empty))},
	}
}

func ownPartsLoads(router *process) []partsLoad {
	key := []byte("k")
	list := &kvpb.Piece{Type: kvpb.ValueType_VALUE_TYPE_SET, Elements: slices.Repeat([]*kvpb.Element{{Words: [][]byte{key}}}, 50_000)}
	empty := &kvpb.BatchWriteRequest{Writes: make([]*kvpb.Write, 90_000)}
	deletion := &kvpb.Write{Is: &kvpb.Write_Delete{Delete: &kvpb.DeleteRequest{Key: key}}}
	batch := &kvpb.Request{Id: 1, Call: &kvpb.Request_BatchWrite{
		BatchWrite: &kvpb.BatchWriteRequest{Writes: slices.Repeat([]*kvpb.Write{deletion}, command.MaxBatch)},
	}}
	operations := func(n int) string {
		return `{"operations":[` + strings.Repeat(`{"op":"get","key":"k"},`, n-1) + `{"op":"get","key":"k"}]}`
	}
	return []partsLoad{
		{"grpc/writes", false, invoker(router.addr, kvpb.KV_BatchWrite_FullMethodName, empty)},
		{"grpc/comparisons", false, invoker(router.addr, kvpb.KV_Txn_FullMethodName, &kvpb.TxnRequest{Compare: make([]*kvpb.Compare, 90_000)})},
		{"grpc/elements", false, invoker(router.addr, kvpb.KV_Load_FullMethodName, &kvpb.LoadRequest{Piece: list})},
		{"grpc/keys", true, invoker(router.addr, kvpb.KV_BatchGet_FullMethodName, &kvpb.BatchGetRequest{Keys: slices.Repeat([][]byte{key}, command.MaxBatch)})},
		{"grpc/stream", true, streamer(router.addr, &kvpb.Requests{Requests: slices.Repeat([]*kvpb.Request{batch}, 8)})},
		{"http/gets", true, poster(router.http+"/v1/batch", operations(command.MaxBatch))},
		{"http/too many", false, poster(router.http+"/v1/batch", operations(50_000))},
	}
}

func redisPartsLoads(addr string) []partsLoad {
	return []partsLoad{
		{"redis/arguments", false, commander(addr, redistest.Encode(append([]string{"get"}, make([]string, 300_000)...)...), 1)},
		{"redis/multi", true, commander(addr, "multi\r\n"+strings.Repeat("ping\r\n", 20_000)+"exec\r\n", 20_002)},
		{"redis/pipeline", true, commander(addr, strings.Repeat("ping\r\n", 50_000), 50_000)},
	}
}

// overGRPC gives each client a connection of its own.
func overGRPC(addr string, call func(context.Context, *grpc.ClientConn) error) func(context.Context) (bool, error) {
	return func(ctx context.Context) (bool, error) {
		conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return false, err
		}
		defer conn.Close()
		err = call(ctx, conn)
		if code := grpcstatus.Code(err); code == codes.ResourceExhausted || code == codes.InvalidArgument || code == codes.OutOfRange {
			return false, nil
		}
		return err == nil, err
	}
}

// invoker encodes the request only once, and decodes no response, which leaves the cores to the router.
func invoker(addr, method string, request proto.Message) func(context.Context) (bool, error) {
	wire, _ := proto.Marshal(request)
	return overGRPC(addr, func(ctx context.Context, conn *grpc.ClientConn) error {
		encoded := &emptypb.Empty{}
		encoded.ProtoReflect().SetUnknown(wire)
		return conn.Invoke(ctx, method, encoded, &emptypb.Empty{})
	})
}

func streamer(addr string, message *kvpb.Requests) func(context.Context) (bool, error) {
	return overGRPC(addr, func(ctx context.Context, conn *grpc.ClientConn) error {
		stream, err := kvpb.NewKVClient(conn).Stream(ctx)
		if err == nil {
			err = errors.Join(stream.Send(message), stream.CloseSend())
		}
		for err == nil {
			err = stream.RecvMsg(&emptypb.Empty{})
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		return err
	})
}

func poster(url, body string) func(context.Context) (bool, error) {
	return func(ctx context.Context) (bool, error) {
		request, _ := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+url, strings.NewReader(body))
		request.Header.Set("Content-Type", "application/json")
		response, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Do(request)
		if err != nil {
			return false, err
		}
		defer response.Body.Close()
		if _, err := io.Copy(io.Discard, response.Body); err != nil || response.StatusCode >= http.StatusInternalServerError {
			return false, errors.Join(err, errors.New(response.Status))
		}
		return response.StatusCode == http.StatusOK, nil
	}
}

// commander reads one line for each command. The last one says whether they were served.
func commander(addr, commands string, count int) func(context.Context) (bool, error) {
	wire := []byte(commands)
	return func(ctx context.Context) (bool, error) {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			return false, err
		}
		context.AfterFunc(ctx, func() { conn.Close() })
		go conn.Write(wire)
		replies := bufio.NewReader(conn)
		var line []byte
		for range count {
			if line, err = replies.ReadSlice('\n'); err != nil {
				return false, err
			}
		}
		return line[0] != '-', nil
	}
}
