package kvnode

import (
	"context"
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

type countingStream struct{ lists int }

func (s *countingStream) Notify(*kvpb.Response) bool {
	s.lists++
	return true
}

func TestRoutersTakeTurnsAtTheListsOfEachWorker(t *testing.T) {
	var a announcer
	a.announce(&kvpb.Response{}) // no router is connected
	var first, second, gone countingStream
	a.add(&first)
	remove := a.add(&gone)
	a.add(&second)
	remove()

	const seconds = 64
	fromWorker0 := 0
	for range seconds {
		before := first.lists
		a.announce(&kvpb.Response{})
		fromWorker0 += first.lists - before
		a.announce(&kvpb.Response{}) // of worker 1
	}
	if first.lists != seconds || second.lists != seconds || gone.lists != 0 {
		t.Errorf("the routers got %d, %d and %d lists", first.lists, second.lists, gone.lists)
	}
	if fromWorker0 == 0 || fromWorker0 == seconds {
		t.Errorf("all lists of a worker went to one router")
	}
}

func TestAListReachesARouterOnItsIdleStream(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		n := &Node{stopping: make(chan struct{}), drainer: newDrainer()}
		notices := make(chan *kvpb.Response, 1)
		stream := openStream(t, n, func(notice *kvpb.Response) { notices <- notice })
		awaitStreams(t, &n.announcer, 1)

		list := &kvpb.OpenTxnsResponse{Txns: []*kvpb.OpenTxn{{Shard: 7}}}
		n.announcer.announce(&kvpb.Response{Answer: &kvpb.Response_OpenTxns{OpenTxns: list}})
		if got := (<-notices).GetOpenTxns().GetTxns(); len(got) != 1 || got[0].Shard != 7 {
			t.Errorf("the router got %v", got)
		}
		stream.Close()
		awaitStreams(t, &n.announcer, 0)
	})
}

func TestEveryRouterHearsTheRevisionOfThePolicy(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		n := &Node{stopping: make(chan struct{}), drainer: newDrainer()}
		notices := make(chan *kvpb.Response, 4)
		for range 2 {
			defer openStream(t, n, func(notice *kvpb.Response) { notices <- notice }).Close()
		}
		awaitStreams(t, &n.announcer, 2)
		n.announcer.announcePolicy(0, 0, time.Now()) // a response without a revision
		n.announcer.announcePolicy(7, 2, time.Now())
		for range 2 {
			if got := <-notices; got.GetPolicyNotice().GetRevision() != 7 || got.GetPolicyNotice().GetAdditions() != 2 {
				t.Errorf("a router got %v", got)
			}
		}
	})
}

func TestNoticesComeOnceASecondAndOnlyAfterAChange(t *testing.T) {
	var a announcer
	var first, second countingStream
	now := time.Unix(1000, 0)
	respond := func(revision uint64, seconds, wantFirst, wantSecond int) {
		t.Helper()
		first.lists, second.lists = 0, 0
		for range 50 * seconds {
			a.announcePolicy(revision, 0, now)
			now = now.Add(20 * time.Millisecond)
		}
		if first.lists != wantFirst || second.lists != wantSecond {
			t.Errorf("the routers got %d and %d notices, want %d and %d", first.lists, second.lists, wantFirst, wantSecond)
		}
	}
	a.add(&first)
	respond(7, 5, 5, 0)
	respond(0, 60, 0, 0) // the driver serves no routers
	respond(7, 60, 10, 0)
	respond(7, 60, 0, 0)
	a.add(&second)
	respond(7, 60, 0, 15)
	respond(8, 60, 15, 15)
}

func TestTheEvictionFenceLearnsARevisionThatIsNotAnnounced(t *testing.T) {
	saved := &pdpb.RecordsCopy{Records: map[string][]byte{"/miruvor/access": []byte(`{"revision": "8"}`)}}
	for want, response := range map[uint64]*pdpb.Orders{0: {}, 8: {Copy: saved}, 9: {Copy: saved, AccessRevision: 9}} {
		if got := revisionIn(response); got != want {
			t.Errorf("%v has revision %d, want %d", response, got, want)
		}
	}
}

// openStream serves a node, and connects to it as a router does.
func openStream(t *testing.T, n *Node, notice func(*kvpb.Response)) *callstream.Stream {
	listener, err := nettest.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(callstream.ServerOptions()...)
	kvpb.RegisterShardsServer(server, &shardsServer{node: n})
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	conn, err := grpc.NewClient("passthrough:///"+listener.Addr().String(),
		append(callstream.DialOptions(insecure.NewCredentials()), grpc.WithContextDialer(nettest.Dial))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	open := func(ctx context.Context) (callstream.Wire, error) { return kvpb.NewShardsClient(conn).Serve(ctx) }
	stream, err := callstream.New(callstream.Config{Open: open, Notice: notice})
	if err != nil {
		t.Fatal(err)
	}
	return stream
}

func awaitStreams(t *testing.T, a *announcer, want int) {
	t.Helper()
	waittest.Until(t, fmt.Sprintf("the announcer has %d streams", want), func() bool {
		a.mu.Lock()
		defer a.mu.Unlock()
		return len(a.streams) == want
	})
}
