package etcd

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/testutil/heaptest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/backend"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/routing/routes"
)

// wideTxn nests width operations in each of three levels.
func wideTxn(width int, op func(key string) *pb.RequestOp) *pb.TxnRequest {
	var build func(prefix string, levels int) *pb.TxnRequest
	build = func(prefix string, levels int) *pb.TxnRequest {
		txn := &pb.TxnRequest{}
		for i := range width {
			if key := fmt.Sprint(prefix, "/", i); levels == 1 {
				txn.Success = append(txn.Success, op(key))
			} else {
				txn.Success = append(txn.Success, txnOp(build(key, levels-1)))
			}
		}
		return txn
	}
	return build("", 3)
}

func readOf(key string) *pb.RequestOp { return getOp(keyRange(key, "")) }

func TestARunningTxnIsChargedForItsParts(t *testing.T) {
	reads, writes := wideTxn(31, readOf), wideTxn(31, readOf)
	writes.Success = append(writes.Success, putOp("k", "v"))
	for name, txn := range map[string]*pb.TxnRequest{"reads": reads, "writes": writes} {
		t.Run(name, func(t *testing.T) {
			f := open(t, Config{})
			held := f.server.config.Calls.Held
			proto.Size(txn) // builds the tables of the encoder
			probe := heaptest.Start(held.Used)
			f.shard.intercept(func(_ *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
				probe.Sample("while asking the store")
				return apply()
			})
			_, err := f.kv.Txn(f.ctx, txn)
			f.check(err)
			probe.Check(t, 0)
			if held.Used() != 0 {
				t.Errorf("%d bytes remain charged", held.Used())
			}
		})
	}
	runtime.KeepAlive([]any{reads, writes})
}

func TestTheReadsOfALargeTxnShareRoundTripsAndSeeOneRevision(t *testing.T) {
	f := open(t, Config{})
	f.put("/9/9/9", "old")
	f.put("/9/9/8", "deleted")
	f.get(keyRange("/9/9/9", ""))
	txn := wideTxn(10, func(key string) *pb.RequestOp {
		return txnOp(&pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte(key)}}, Success: []*pb.RequestOp{readOf(key)}, Failure: []*pb.RequestOp{readOf(key)}})
	})
	f.shard.intercept(func(_ *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
		first := apply()
		f.shard.intercept(nil)
		f.put("/9/9/9", "new")
		f.delete("/9/9/8", "")
		f.put("/9/9/7", "created")
		return first
	})
	var got *pb.TxnResponse
	requests, _ := f.shard.cost(func() {
		var err error
		got, err = f.kv.Txn(f.ctx, txn)
		f.check(err)
	})
	if requests > 30 {
		t.Errorf("1,000 comparisons and reads take %d round trips", requests)
	}
	last := got.Responses[9].GetResponseTxn().Responses[9].GetResponseTxn().Responses
	for i, want := range map[int]string{7: "", 8: "deleted", 9: "old"} {
		result, value := last[i].GetResponseTxn(), ""
		for _, kv := range result.Responses[0].GetResponseRange().Kvs {
			value = string(kv.Value)
		}
		if value != want || result.Succeeded != (want == "") {
			t.Errorf("key %d: got %v, want %q", i, result, want)
		}
	}
}

// openWithLittleRoom has 1 MiB for running calls, and a dispatcher that only words their refusals.
func openWithLittleRoom(t *testing.T) *fixture {
	f := open(t, Config{MaxReceivingBytes: 1 << 20})
	d := dispatch.New(dispatch.Config{Routes: &routes.Cache{}, Stores: &backend.Pool{}, Metrics: prometheus.NewRegistry()})
	t.Cleanup(d.Close)
	f.server.config.Calls.Dispatcher = d
	return f
}

func TestLargeTxnsWaitForMemoryAndSmallOnesPassThem(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := openWithLittleRoom(t)
		if _, err := f.kv.Txn(f.ctx, wideTxn(20, readOf)); !errors.Is(err, rpctypes.ErrGRPCRequestTooLarge) {
			t.Errorf("a Txn that can never fit: %v", err)
		}
		held, large := f.server.config.Calls.Held, wideTxn(8, readOf)
		held.ForceAcquire(int(held.Max))
		if _, err := f.kv.Txn(f.ctx, large); !errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) {
			t.Errorf("a Txn that finds no room: %v", err)
		}
		ended := make(chan error, 1)
		go func() {
			_, err := f.kv.Txn(f.ctx, large)
			ended <- err
		}()
		synctest.Wait()
		_, err := f.kv.Txn(f.ctx, kubernetesUpdate("a", 0))
		f.check(err)
		held.Release(int(held.Max))
		f.check(<-ended)
	})
}

func TestTooManyPartsAreRefusedBeforeTheyAreDecoded(t *testing.T) {
	f := open(t, Config{})
	comparisons := func(n int) *pb.TxnRequest { return &pb.TxnRequest{Compare: slices.Repeat([]*pb.Compare{{}}, n)} }
	for i, c := range []struct {
		txn  *pb.TxnRequest
		want error
	}{
		{comparisons(DefaultMaxTxnOps), nil},
		{comparisons(DefaultMaxTxnOps + 1), rpctypes.ErrGRPCTooManyOps},
		{txnWith(txnOp(comparisons(MostTxnOps - 1))), nil},
		{txnWith(txnOp(comparisons(MostTxnOps))), rpctypes.ErrGRPCTooManyOps},
	} {
		wire, _ := proto.Marshal(c.txn)
		if err := f.server.checkEncoded(wire, &pb.TxnRequest{}); !errors.Is(err, c.want) {
			t.Errorf("case %d: got %v, want %v", i, err, c.want)
		}
	}
}

func TestATxnReadsABoundedNumberOfRanges(t *testing.T) {
	f := open(t, Config{})
	txn := wideTxn(16, func(key string) *pb.RequestOp { return getOp(keyRange(key, "z")) })
	_, err := f.kv.Txn(f.ctx, txn)
	f.check(err)
	txn.Compare = []*pb.Compare{{Key: []byte("a"), RangeEnd: []byte("z")}}
	if _, err := f.kv.Txn(f.ctx, txn); !errors.Is(err, rpctypes.ErrGRPCTooManyOps) {
		t.Errorf("one range more: %v", err)
	}
}

func TestWaitingTxnsDoNotHoldTheRoomThatTheyWaitFor(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := openWithLittleRoom(t)
		// While a neighbour has its memory, the bytes of four such Txns fit, but the parts of none.
		const neighbour, count = 400 << 10, 4
		held, served := f.server.config.Calls.Held, make(chan bool, count)
		held.ForceAcquire(neighbour)
		for range count {
			go func() {
				_, err := f.kv.Txn(f.ctx, wideTxn(9, func(key string) *pb.RequestOp { return putOp(key, strings.Repeat("v", 150)) }))
				served <- err == nil
			}()
		}
		synctest.Wait()
		held.Release(neighbour)
		began, some := time.Now(), false
		for range count {
			some = <-served || some
		}
		if took := time.Since(began); !some || took > time.Second || held.Used() != 0 {
			t.Errorf("after %v, a Txn has run: %t, and %d bytes remain charged", took, some, held.Used())
		}
	})
}
