package pubsub

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/proto/relaypb"
)

// network connects meshes in virtual time, without sockets. It delays each request and response by a random time,
// counts the requests, and injects faults. A router's address is its index.
type network struct {
	t *testing.T

	mu       sync.Mutex
	random   *rand.Rand
	routers  []*Mesh
	old      map[int]bool // these routers know no leases
	fault    fault
	requests map[int]int    // by receiver
	reports  map[[2]int]int // the calls of OnUsage, by receiver and number of accounts
}

// fault affects the messages of one router until a given time.
type fault struct {
	router   int
	until    time.Time
	requests direction
	// responses is the direction of the requests whose responses are affected.
	responses direction
	loses     bool // the call fails, instead of waiting for the fault's end
}

type direction uint8

const (
	incoming direction = 1 << iota
	outgoing
)

func newNetwork(t *testing.T, seed uint64, routers int, old ...int) *network {
	n := &network{
		t: t, random: rand.New(rand.NewPCG(seed, 0)), routers: make([]*Mesh, routers),
		old: map[int]bool{}, requests: map[int]int{}, reports: map[[2]int]int{},
	}
	for _, i := range old {
		n.old[i] = true
	}
	for i := range routers {
		n.start(i)
	}
	n.list()
	n.pass(time.Second)
	n.countRequests()
	return n
}

func (n *network) start(i int) {
	m := NewMesh(NewHub(1<<30, bytes.HasPrefix), Config{
		Dial: func(addr string) (*grpc.ClientConn, error) {
			var to int
			_, _ = fmt.Sscan(addr, &to)
			return grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithUnaryInterceptor(
				func(ctx context.Context, _ string, request, response any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
					return n.call(ctx, i, to, proto.CloneOf(request.(*relaypb.ForwardRequest)), response.(*relaypb.ForwardResponse))
				}))
		},
		IsNode: func(context.Context) bool { return true },
		OnUsage: func(_ string, usage []*relaypb.AccountUsage) {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.reports[[2]int{i, len(usage)}]++
		},
		Log: slog.New(slog.DiscardHandler),
	})
	n.t.Cleanup(m.Close)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.routers[i] = m
}

func (n *network) list() {
	var reports []*pdpb.RouterReport
	for i, m := range n.routers {
		reports = append(reports, &pdpb.RouterReport{RedisAddr: "redis:1", PeerAddr: fmt.Sprint(i), PeerId: m.ID()})
	}
	for _, m := range n.routers {
		m.SetRouters(1, reports)
	}
}

func (n *network) restart(i int) {
	n.routers[i].Close()
	n.start(i)
	n.list()
}

func (n *network) call(ctx context.Context, from, to int, request *relaypb.ForwardRequest, response *relaypb.ForwardResponse) error {
	if err := n.travel(ctx, from, to, false); err != nil {
		return err
	}
	n.mu.Lock()
	receiver, old := n.routers[to], n.old[from] || n.old[to]
	n.requests[to]++
	n.mu.Unlock()
	request.WantsLease = request.WantsLease && !old
	answer, err := receiver.Forward(ctx, request)
	if err != nil {
		return err
	}
	answer.UsesNoQuota = answer.UsesNoQuota && !old
	proto.Merge(response, answer)
	return n.travel(ctx, from, to, true)
}

func (n *network) travel(ctx context.Context, from, to int, isResponse bool) error {
	n.mu.Lock()
	f, delay := n.fault, time.Duration(n.random.ExpFloat64()*float64(time.Millisecond))
	n.mu.Unlock()
	affected := f.requests
	if isResponse {
		affected = f.responses
	}
	if time.Now().Before(f.until) && ((to == f.router && affected&incoming != 0) || (from == f.router && affected&outgoing != 0)) {
		if f.loses {
			return errors.New("lost")
		}
		delay += time.Until(f.until)
	}
	select {
	case <-time.After(delay):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (n *network) inject(f fault, lasts time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f.until = time.Now().Add(lasts)
	n.fault = f
}

// pass lets virtual time pass.
func (*network) pass(d time.Duration) { <-time.After(d) }

// countRequests returns how many requests each router has received since the last call.
func (n *network) countRequests() (byReceiver map[int]int, total int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	byReceiver, n.requests = n.requests, map[int]int{}
	for _, count := range byReceiver {
		total += count
	}
	return byReceiver, total
}

func (n *network) subscribe(router int, kind Kind, names ...string) *Subscriber {
	var all [][]byte
	for _, name := range names {
		all = append(all, []byte(name))
	}
	s := n.routers[router].Hub().NewSubscriber("", func(Cause) {})
	s.Subscribe(kind, all)
	return s
}

func (n *network) publish(router int, kind Kind, channel string, receivers int64) {
	n.t.Helper()
	op := &relaypb.Op{Verb: relaypb.Verb_VERB_PUBLISH, Kind: kind, Name: []byte(channel)}
	if got := n.routers[router].Start(op).Wait().Count; got != receivers {
		n.t.Errorf("safety violation: %s has %d receivers, want %d", channel, got, receivers)
	}
}

// expectReached checks which routers have received requests since the last count.
func (n *network) expectReached(when string, want ...int) {
	n.t.Helper()
	got, _ := n.countRequests()
	ok := len(got) == len(want)
	for _, i := range want {
		ok = ok && got[i] > 0
	}
	if !ok {
		n.t.Errorf("%s: the requests by router are %v, want some for %v", when, got, want)
	}
}
