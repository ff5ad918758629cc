package pubsub

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/proto/relaypb"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// router is a mesh with one subscriber to the channel "c", and faults to inject.
type router struct {
	*Mesh
	report     *pdpb.RouterReport
	server     *grpc.Server
	subscriber *Subscriber

	hangsUntil    atomic.Pointer[chan struct{}]
	loseResponses atomic.Int64
	seesNoNode    atomic.Bool
	usageFrom     atomic.Value // the ID of the last router that has reported
}

func startRouter(t *testing.T, maxWait, retryTime time.Duration) *router {
	l, err := nettest.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &router{}
	r.Mesh = NewMesh(NewHub(1<<30, bytes.Equal), Config{
		Dial: func(addr string) (*grpc.ClientConn, error) {
			return grpc.NewClient("passthrough:///"+addr, append(callstream.DialOptions(insecure.NewCredentials()), grpc.WithContextDialer(nettest.Dial))...)
		},
		IsNode:  func(context.Context) bool { return !r.seesNoNode.Load() },
		OnUsage: func(router string, _ []*relaypb.AccountUsage) { r.usageFrom.Store(router) },
		MaxWait: maxWait, RetryTime: retryTime, Log: slog.New(slog.DiscardHandler),
	})
	r.report, r.subscriber = &pdpb.RouterReport{RedisAddr: "redis:1", PeerAddr: l.Addr().String(), PeerId: r.ID()}, subscribe(r.Hub())
	r.server = grpc.NewServer(append(callstream.ServerOptions(), grpc.UnaryInterceptor(r.intercept))...)
	relaypb.RegisterRelayServer(r.server, r.Mesh)
	go r.server.Serve(l)
	t.Cleanup(r.server.Stop)
	t.Cleanup(r.Close)
	return r
}

func (r *router) intercept(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	if resumed := r.hangsUntil.Load(); resumed != nil {
		<-*resumed
	}
	response, err := handle(ctx, request)
	if r.loseResponses.Add(-1) >= 0 {
		return nil, errors.New("lost")
	}
	return response, err
}

// list also lists a router of an older release.
func (r *router) list(routers ...*router) {
	reports := []*pdpb.RouterReport{{GrpcAddr: r.report.PeerAddr}}
	for _, other := range routers {
		reports = append(reports, other.report)
	}
	r.SetRouters(1, reports)
}

func startPair(t *testing.T, maxWait, retryTime time.Duration) (a, b *router) {
	a, b = startRouter(t, maxWait, retryTime), startRouter(t, maxWait, retryTime)
	a.list(a, b)
	b.list(a, b)
	a.awaitSubscribers(t, 2)
	return a, b
}

func (r *router) awaitSubscribers(t *testing.T, n int64) {
	waittest.Until(t, "all subscribers are counted", func() bool {
		return r.Start(&relaypb.Op{Verb: relaypb.Verb_VERB_COUNT_SUBSCRIBERS, Kind: Channel, Name: []byte("c")}).Wait().Count == n
	})
}

func (r *router) publish(t *testing.T, payload string, want int64) {
	t.Helper()
	if got := r.Start(publication(payload)).Wait().Count; got != want {
		t.Errorf("%d receivers of %.20q, want %d", got, payload, want)
	}
}

func (r *router) expect(t *testing.T, want ...string) {
	t.Helper()
	var got []string
	for d := range r.subscriber.Drain {
		got = append(got, string(d.Payload()))
	}
	if !slices.Equal(got, want) {
		t.Errorf("safety violation: received %.20q, want %.20q", got, want)
	}
}

func TestConcurrentPublishersEachKeepTheirOrder(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a, b := startPair(t, time.Hour, time.Hour)
		var publishers sync.WaitGroup
		for id, r := range []*router{a, a, a, b} {
			publishers.Go(func() {
				for n := range 1000 {
					if call := r.Start(publication(fmt.Sprint(id, n))); n%50 == 49 {
						call.Wait()
					}
				}
			})
		}
		publishers.Wait()
		var next [4]int
		for d := range b.subscriber.Drain {
			id := d.Payload()[0] - '0'
			if want := fmt.Sprint(id, next[id]); string(d.Payload()) != want {
				t.Fatalf("safety violation: received %q, want %q", d.Payload(), want)
			}
			next[id]++
		}
		if next != [4]int{1000, 1000, 1000, 1000} {
			t.Errorf("safety violation: received %v messages", next)
		}
	})
}

func TestARetryRepeatsNoMessage(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a, b := startPair(t, time.Hour, time.Hour)
		b.loseResponses.Store(2)
		a.Start(publication("1")).Wait()
		a.Start(publication("2")).Wait()
		a.awaitSubscribers(t, 2)
		b.expect(t, "1", "2")
	})
}

func TestAHungRouterIsAwaitedOnceAndItsQueueIsBounded(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a, b := startPair(t, 100*time.Millisecond, time.Hour)
		resumed := make(chan struct{})
		b.hangsUntil.Store(&resumed)
		a.publish(t, "first", 1)
		large := string(make([]byte, MaxPayloadBytes))
		for range 5 {
			if len(a.Start(publication(large)).parts) > 0 {
				t.Error("a later message waits too")
			}
		}
		close(resumed)
		a.awaitSubscribers(t, 2)
		expectEvicted(t, "the subscriber of the hung router", b.subscriber, true)
		if got := a.dropped.Load(); got != 2 {
			t.Errorf("%d messages count as dropped", got)
		}
	})
}

func TestADeadRouterIsNotAwaitedAndIsForgottenOnceUnlisted(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a, b := startPair(t, time.Hour, 200*time.Millisecond)
		b.server.Stop()
		b.Close()
		a.publish(t, "1", 1)
		waittest.Until(t, "the message is dropped", func() bool { return a.dropped.Load() == 1 })
		a.list(a)
		waittest.Until(t, "no peer is left", func() bool { return a.countPeers(func(*peer) bool { return true }) == 0 })
	})
}

func TestRoutersStayConnectedWhileTheDriverListsNone(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a, b := startPair(t, time.Hour, time.Hour)
		a.list()
		b.list()
		a.publish(t, "1", 2)
		b.expect(t, "1")
		if b.removeIfGone(b.findPeer(t.Context(), a.ID(), false)) {
			t.Error("the sequence of a router that may still retry was forgotten")
		}
	})
}

func TestANewRouterJoinsWhenTheOthersKnowIt(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a, b := startRouter(t, time.Hour, time.Hour), startRouter(t, time.Hour, time.Hour)
		a.list(a)
		b.list(a, b)
		waittest.Until(t, "the new router calls", func() bool { return b.sequence.Load() > 0 })
		if b.joined.Err() != nil {
			t.Error("it joined too early")
		}
		go a.list(a, b)
		b.AwaitJoined()
		a.publish(t, "1", 2)
	})
}

func TestARouterThatIsNeverListedServesItsOwnClients(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		startRouter(t, time.Millisecond, time.Hour).publish(t, "1", 1)
	})
}

func TestOnlyAListedRouterOfTheClusterMayForward(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a, b := startPair(t, 100*time.Millisecond, time.Hour)
		for name, change := range map[string]func(*relaypb.ForwardRequest){
			"valid":                func(*relaypb.ForwardRequest) {},
			"no token":             func(r *relaypb.ForwardRequest) { r.Token = "" },
			"the public ID":        func(r *relaypb.ForwardRequest) { r.Token = a.ID() },
			"another cluster":      func(r *relaypb.ForwardRequest) { r.Cluster++ },
			"another receiver":     func(r *relaypb.ForwardRequest) { r.Receiver = a.ID() },
			"a client certificate": func(*relaypb.ForwardRequest) { b.seesNoNode.Store(true) },
		} {
			r := &relaypb.ForwardRequest{Cluster: 1, Token: a.token, Receiver: b.ID(), Sequence: a.sequence.Add(1), Ops: []*relaypb.Op{publication(name)}}
			change(r)
			if _, err := b.Forward(t.Context(), r); (err == nil) != (name == "valid") {
				t.Errorf("%s: %v", name, err)
			}
			b.seesNoNode.Store(false)
		}
		b.expect(t, "valid")
	})
}

func TestACallOnAClosedMeshDoesNotWait(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a, _ := startPair(t, time.Hour, time.Hour)
		a.Close()
		a.publish(t, "1", 1)
	})
}

func TestARouterWithoutRedisSharesOnlyQuotas(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a, b := startRouter(t, time.Minute, time.Minute), startRouter(t, time.Minute, time.Minute)
		b.report.RedisAddr = ""
		a.list(a, b)
		b.list(a, b)
		a.publish(t, "m", 1)
		a.ReportUsage(nil)
		b.ReportUsage(nil)
		waittest.Until(t, "both have a report", func() bool { return a.usageFrom.Load() == b.ID() && b.usageFrom.Load() == a.ID() })
		b.expect(t)
	})
}
