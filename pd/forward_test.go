package pd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// pair is a driver that leads and one that stands by, which the test calls as a
// client that knows nothing of leaders.
func pair(t *testing.T, c Config) (leader, other *process, conn *grpc.ClientConn) {
	c.Name = "a"
	leader = startOn(t, member.Client(t), c)
	waitLeads(t, leader)
	c.Name = "b"
	other = startOn(t, member.Client(t), c)
	waittest.UntilNil(t, "b knows who leads", func() error {
		if e := other.election.Load(); e == nil || e.Leader.Addr != leader.Addr() {
			return fmt.Errorf("it knows %v", e)
		}
		return nil
	})
	conn, err := grpc.NewClient(other.Addr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return leader, other, conn
}

func TestAFollowerForwardsEveryCall(t *testing.T) {
	leader, other, conn := pair(t, Config{InitialStores: 1, Shards: 2})
	direct, err := grpc.NewClient(leader.Addr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer direct.Close()
	for _, service := range []grpc.ServiceDesc{pdpb.PD_ServiceDesc, pdpb.Placement_ServiceDesc} {
		for _, m := range service.Methods {
			method := "/" + service.ServiceName + "/" + m.MethodName
			newRequest, newResponse, err := client.Messages(method)
			if err != nil {
				t.Fatal(err)
			}
			want := direct.Invoke(t.Context(), method, newRequest(), newResponse())
			got := conn.Invoke(t.Context(), method, newRequest(), newResponse())
			if status.Code(got) != status.Code(want) || fmt.Sprint(got) != fmt.Sprint(want) || status.Code(got) == codes.Unimplemented {
				t.Errorf("%s: the leader says %v, the other %v", method, want, got)
			}
		}
	}
	marked := metadata.AppendToOutgoingContext(t.Context(), client.ForwardedByKey, "c")
	_, err = pdpb.NewPDClient(conn).ListStores(marked, &pdpb.ListStoresRequest{})
	if client.LeaderHint(err) != leader.Addr() {
		t.Errorf("a call that was passed on before: %v", err)
	}
	if other.leading() != nil {
		t.Error("it came to lead meanwhile, so the test says nothing")
	}
}

// opening is the message of a number in a store's stream: who it is, then what it
// has, then what changed.
func opening(i int, self *pdpb.RegisterRequest) *pdpb.StoreReport {
	if i == 0 {
		return &pdpb.StoreReport{Identity: self}
	}
	return &pdpb.StoreReport{Full: i == 1}
}

// Streams are forwarded in both directions and end when the leader stops.
func TestAFollowerForwardsStreams(t *testing.T) {
	leader, other, conn := pair(t, Config{InitialStores: 1, Shards: 2})
	pd := pdpb.NewPDClient(conn)
	self := &pdpb.RegisterRequest{DirectoryId: "x", Boot: 1, Nonce: 1, Addr: "x:1", NewestLevel: uint32(level.Newest)}
	registered, err := pd.Register(t.Context(), self)
	if err != nil {
		t.Fatal(err)
	}
	self.Cluster, self.Store = registered.Cluster, registered.Store
	beat, err := pd.Heartbeat(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	reserves := 0
	for i := 0; reserves < 2; i++ {
		if err := beat.Send(opening(i, self)); err != nil {
			t.Fatal(err)
		}
		resp, err := beat.Recv()
		if err != nil {
			t.Fatal(err)
		}
		reserves = len(resp.Orders)
	}
	if err := beat.CloseSend(); err != nil {
		t.Fatal(err)
	}
	for err = nil; err == nil; {
		_, err = beat.Recv()
	}
	if err != io.EOF && status.Code(err) != codes.Unavailable {
		t.Errorf("a stream that the store closed ended with %v", err)
	}

	watch, err := pd.WatchRoutes(t.Context(), &pdpb.WatchRoutesRequest{NewestLevel: uint32(level.Newest)})
	if err != nil {
		t.Fatal(err)
	}
	if update, err := watch.Recv(); err != nil || !update.Full {
		t.Fatalf("%v, %v", update, err)
	}
	attached, err := pd.AttachRouter(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := attached.Send(&pdpb.RouterReport{GrpcAddr: "r:1", NewestLevel: uint32(level.Newest)}); err != nil {
		t.Fatal(err)
	}
	if _, err := attached.Recv(); err != nil {
		t.Fatal(err)
	}
	if found, err := pd.Discover(t.Context(), &pdpb.DiscoverRequest{}); err != nil || len(found.Routers) != 1 {
		t.Errorf("%v, %v", found, err)
	}

	leader.stop(t)
	for err = nil; err == nil; {
		_, err = watch.Recv()
	}
	if code := status.Code(err); code != codes.FailedPrecondition && code != codes.Unavailable {
		t.Errorf("the stream to a leader that stopped ended with %v", err)
	}
	waittest.UntilNil(t, "the other leads and answers by itself", func() error {
		if other.leading() == nil {
			return errors.New("it does not lead")
		}
		_, err := pd.ClusterStatus(t.Context(), &pdpb.ClusterStatusRequest{})
		return err
	})
}

func TestCancellationPropagatesToAForwardedCall(t *testing.T) {
	leader, _, conn := pair(t, Config{InitialStores: 1})
	ctx, cancel := context.WithCancel(t.Context())
	watch, err := pdpb.NewPDClient(conn).WatchRoutes(ctx, &pdpb.WatchRoutesRequest{NewestLevel: uint32(level.Newest)})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := watch.Recv(); err != nil {
		t.Fatal(err)
	}
	watchers := func() (n float64) {
		_, text := get(t, "http://"+leader.MetricsAddr()+"/metrics")
		return metric(t, text, "miruvor_pd_route_watchers")
	}
	if watchers() != 1 {
		t.Fatalf("%v watchers", watchers())
	}
	cancel()
	waittest.UntilNil(t, "the leader has no watcher", func() error {
		if n := watchers(); n != 0 {
			return fmt.Errorf("%v", n)
		}
		return nil
	})
	deadline, done := context.WithTimeout(t.Context(), time.Nanosecond)
	defer done()
	if _, err := pdpb.NewPDClient(conn).ListStores(deadline, &pdpb.ListStoresRequest{}); status.Code(err) != codes.DeadlineExceeded {
		t.Errorf("with a deadline in the past: %v", err)
	}
}

// metric reads one value of what /metrics serves.
func metric(t *testing.T, text, name string) (value float64) {
	t.Helper()
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(line, name+" "); ok {
			if _, err := fmt.Sscan(rest, &value); err != nil {
				t.Fatal(err)
			}
			return value
		}
	}
	t.Fatalf("no metric %s", name)
	return 0
}
