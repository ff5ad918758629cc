package client

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakePD is a placement driver whose leadership the test decides.
type fakePD struct {
	pdpb.UnimplementedPDServer
	pdpb.UnimplementedDiscoveryServer
	addr string
	stop func()
	// passes: it passes on the calls of those who do not follow the leader.
	passes bool

	mu sync.Mutex
	// others are the drivers that it tells of.
	others  []string
	leads   bool
	hint    string
	refusal error
	calls   int
	// logins counts the calls of Discover that came with a password.
	logins int
	// ended is closed when leadership ends, and with it all streams.
	ended   chan struct{}
	reports []*pdpb.StoreReport
	resumed []*pdpb.RouteVersion
	routers int
}

func startPD(t *testing.T, addr string) *fakePD {
	t.Helper()
	l, err := nettest.Listen(addr)
	if err != nil {
		t.Fatal(err)
	}
	pd := &fakePD{addr: l.Addr().String(), ended: make(chan struct{})}
	g := grpc.NewServer()
	pdpb.RegisterPDServer(g, pd)
	pdpb.RegisterDiscoveryServer(g, pd)
	served := make(chan struct{})
	go func() { defer close(served); _ = g.Serve(l) }()
	pd.stop = func() { g.Stop(); <-served }
	t.Cleanup(pd.stop)
	return pd
}

func (p *fakePD) setLeads(leads bool, hint string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leads && !leads {
		close(p.ended)
		p.ended = make(chan struct{})
	}
	p.leads, p.hint = leads, hint
}

// begin counts a call and decides whether it is served.
func (p *fakePD) begin() (ended <-chan struct{}, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.calls++
	if p.refusal != nil {
		return nil, p.refusal
	}
	if !p.leads {
		return nil, p.notLeader()
	}
	return p.ended, nil
}

func (p *fakePD) notLeader() error {
	st, err := status.New(codes.FailedPrecondition, "not the leader").WithDetails(&pdpb.LeaderHint{Addr: p.hint})
	if err != nil {
		panic(err)
	}
	return st.Err()
}

func (p *fakePD) count() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.calls
}

func (p *fakePD) Register(context.Context, *pdpb.RegisterRequest) (*pdpb.RegisterResponse, error) {
	if _, err := p.begin(); err != nil {
		return nil, err
	}
	return &pdpb.RegisterResponse{Cluster: 1, Store: 5}, nil
}

func (p *fakePD) ClusterStatus(ctx context.Context, _ *pdpb.ClusterStatusRequest) (*pdpb.ClusterStatusResponse, error) {
	said, _ := metadata.FromIncomingContext(ctx)
	if p.passes && len(said.Get(FollowsLeader)) == 0 {
		return &pdpb.ClusterStatusResponse{PdLeader: "passed on"}, nil
	}
	if _, err := p.begin(); err != nil {
		return nil, err
	}
	return &pdpb.ClusterStatusResponse{PdLeader: p.addr}, nil
}

func (p *fakePD) Discover(ctx context.Context, _ *pdpb.DiscoverRequest) (*pdpb.DiscoverResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.logins += len(metadata.ValueFromIncomingContext(ctx, AuthorizationKey))
	if len(p.others) > 0 {
		return &pdpb.DiscoverResponse{Pds: p.others}, nil
	}
	return &pdpb.DiscoverResponse{Pds: []string{p.hint}}, nil
}

func (p *fakePD) Heartbeat(stream pdpb.PD_HeartbeatServer) error {
	ended, err := p.begin()
	if err != nil {
		return err
	}
	received := make(chan error, 1)
	go func() {
		for {
			r, err := stream.Recv()
			if err != nil {
				received <- err
				return
			}
			p.mu.Lock()
			p.reports = append(p.reports, r)
			p.mu.Unlock()
			_ = stream.Send(&pdpb.Orders{StoresVersion: r.StoresVersion + 1})
		}
	}()
	select {
	case err := <-received:
		return err
	case <-ended:
		return errors.New("the term is over")
	}
}

func (p *fakePD) WatchRoutes(req *pdpb.WatchRoutesRequest, stream pdpb.PD_WatchRoutesServer) error {
	ended, err := p.begin()
	if err != nil {
		return err
	}
	p.mu.Lock()
	p.resumed = append(p.resumed, req.From)
	p.mu.Unlock()
	version := &pdpb.RouteVersion{Revision: 3, Counter: req.From.GetCounter() + 1}
	if err := stream.Send(&pdpb.RouteUpdate{Version: version, Full: req.From == nil}); err != nil {
		return err
	}
	select {
	case <-stream.Context().Done():
		return stream.Context().Err()
	case <-ended:
		return errors.New("the term is over")
	}
}

func (p *fakePD) AttachRouter(stream pdpb.PD_AttachRouterServer) error {
	ended, err := p.begin()
	if err != nil {
		return err
	}
	if _, err := stream.Recv(); err != nil {
		return err
	}
	p.mu.Lock()
	p.routers++
	p.mu.Unlock()
	if err := stream.Send(&pdpb.RouterAck{}); err != nil {
		return err
	}
	select {
	case <-stream.Context().Done():
		return stream.Context().Err()
	case <-ended:
		return errors.New("the term is over")
	}
}

// open opens a client that does not give an attempt up: any driver called here
// answers or is not there, and tests count the attempts.
func open(t *testing.T, log *slog.Logger, endpoints ...string) *Client {
	t.Helper()
	c, err := Open(endpoints, Options{Dial: nettest.Dial, Log: log, CallTimeout: time.Minute, MaxBackoff: 50 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestACallFollowsTheHintAndRemembersTheLeader(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a, b := startPD(t, "127.0.0.1:0"), startPD(t, "127.0.0.1:0")
		a.setLeads(false, b.addr)
		b.setLeads(true, "")
		c := open(t, nil, a.addr) // b is known from the hint alone
		for range 3 {
			resp, err := c.ClusterStatus(t.Context())
			if err != nil || resp.PdLeader != b.addr {
				t.Fatalf("%v, %v", resp, err)
			}
		}
		if a.count() != 1 || b.count() != 3 {
			t.Errorf("asked the follower %d times and the leader %d times", a.count(), b.count())
		}
	})
}

func TestCircularLeaderHintsDoNotLoop(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a, b := startPD(t, "127.0.0.1:0"), startPD(t, "127.0.0.1:0")
		a.setLeads(false, b.addr)
		b.setLeads(false, a.addr)
		c := open(t, nil, a.addr, b.addr)
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		_, err := c.ClusterStatus(ctx)
		if err == nil || Refused(err) {
			t.Errorf("got %v", err)
		}
		if n := a.count() + b.count(); n > 100 {
			t.Errorf("asked %d times within 300 ms", n)
		}
	})
}

func TestARefusedCallIsNotRetried(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := startPD(t, "127.0.0.1:0")
		a.refusal = status.Error(codes.FailedPrecondition, "store 5 was removed")
		c := open(t, nil, a.addr)
		if _, err := c.Register(t.Context(), &pdpb.RegisterRequest{}); !Refused(err) || !strings.Contains(err.Error(), "store 5 was removed") {
			t.Errorf("got %v", err)
		}
		err := c.Heartbeat(t.Context(), Heartbeat{
			Report: func(bool) *pdpb.StoreReport { return &pdpb.StoreReport{} }, Obey: func(*pdpb.Orders) {},
		})
		if !Refused(err) {
			t.Errorf("got %v", err)
		}
		if a.count() != 2 {
			t.Errorf("asked %d times", a.count())
		}
	})
}

func TestAHeartbeatRestartsWithTheNextLeader(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a, b := startPD(t, "127.0.0.1:0"), startPD(t, "127.0.0.1:0")
		a.setLeads(true, "")
		c := open(t, nil, a.addr, b.addr)
		ctx, cancel := context.WithCancel(t.Context())
		wake := make(chan struct{}, 1)
		var obeyed safeCount
		ended := make(chan error, 1)
		go func() {
			ended <- c.Heartbeat(ctx, Heartbeat{
				Identity: &pdpb.RegisterRequest{Store: 5}, Interval: time.Hour, Wake: wake,
				Report: func(bool) *pdpb.StoreReport {
					if obeyed.get() == 0 {
						t.Error("something is reported to a driver that is not heeded yet")
					}
					return &pdpb.StoreReport{Stats: &pdpb.StoreStats{}}
				},
				Obey: func(*pdpb.Orders) { obeyed.add() },
			})
		}()
		heard := func(p *fakePD) (all []*pdpb.StoreReport) {
			p.mu.Lock()
			defer p.mu.Unlock()
			return append(all, p.reports...)
		}
		waittest.Until(t, "the first report", func() bool { return len(heard(a)) == 2 })
		wake <- struct{}{}
		waittest.Until(t, "a report on request", func() bool { return len(heard(a)) == 3 })
		who, first, second := heard(a)[0], heard(a)[1], heard(a)[2]
		if who.Full || who.Identity.GetStore() != 5 || who.Stats != nil || !first.Full || first.Stats == nil || second.Full || second.Identity != nil {
			t.Errorf("reports %v, %v, %v", who, first, second)
		}
		// A response that is on its way when the stream ends is lost.
		waittest.Until(t, "all responses arrive", func() bool { return obeyed.get() == 3 })
		b.setLeads(true, "")
		a.setLeads(false, b.addr)
		waittest.Until(t, "the next leader hears all again", func() bool {
			r := heard(b)
			return len(r) == 2 && r[1].Full && r[0].Identity.GetStore() == 5
		})
		waittest.Until(t, "its responses arrive", func() bool { return obeyed.get() == 5 })
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("ended with %v", err)
		}
	})
}

func TestAWatchOfRoutesBeginsAnewOnEachStream(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := startPD(t, "127.0.0.1:0")
		a.setLeads(true, "")
		c := open(t, nil, a.addr)
		ctx, cancel := context.WithCancel(t.Context())
		updates := make(chan *pdpb.RouteUpdate, 10)
		ended := make(chan error, 1)
		go func() { ended <- c.WatchRoutes(ctx, func(u *pdpb.RouteUpdate) { updates <- u }) }()
		if u := <-updates; !u.Full || u.Version.Counter != 1 {
			t.Errorf("first %v", u)
		}
		a.setLeads(false, "")
		a.setLeads(true, "")
		if u := <-updates; !u.Full {
			t.Errorf("then %v", u)
		}
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("ended with %v", err)
		}
	})
}

func TestAttachmentsAndWatchesEndWithTheClient(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := startPD(t, "127.0.0.1:0")
		a.setLeads(true, "")
		c := open(t, nil, a.addr)
		ended := make(chan error, 2)
		go func() { ended <- c.AttachRouter(t.Context(), &pdpb.RouterReport{GrpcAddr: "r"}) }()
		go func() { ended <- c.WatchRoutes(t.Context(), func(*pdpb.RouteUpdate) {}) }()
		waittest.Until(t, "both have come", func() bool {
			a.mu.Lock()
			defer a.mu.Unlock()
			return a.routers == 1 && len(a.resumed) == 1
		})
		_ = c.Close()
		for range 2 {
			if err := <-ended; !errors.Is(err, errClosed) {
				t.Errorf("ended with %v", err)
			}
		}
	})
}

func TestFindWorksThroughAnyEndpoint(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		pd, router := startPD(t, "127.0.0.1:0"), startPD(t, "127.0.0.1:0")
		pd.setLeads(true, "")
		router.hint = pd.addr // what it discovers
		c, err := Find(t.Context(), []string{router.addr}, Options{Dial: nettest.Dial})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if resp, err := c.ClusterStatus(t.Context()); err != nil || resp.PdLeader != pd.addr {
			t.Errorf("%v, %v", resp, err)
		}
	})
}

// A server hashes a password before it answers the call that carries it.
func TestFindSendsThePasswordOnlyAfterTheDiscovery(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		pd := startPD(t, "127.0.0.1:0")
		pd.setLeads(true, pd.addr)
		c, err := Find(t.Context(), []string{pd.addr}, Options{Dial: nettest.Dial, User: "ann", Secret: "secret"})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Discover(t.Context()); err != nil {
			t.Fatal(err)
		}
		pd.mu.Lock()
		defer pd.mu.Unlock()
		if pd.logins != 1 {
			t.Errorf("%d calls had the password, want only the one after Find", pd.logins)
		}
	})
}

func TestEndpointsAreChecked(t *testing.T) {
	if _, err := Open(nil, Options{}); err == nil {
		t.Error("opened without endpoints")
	}
	if _, err := Open(strings.Split(strings.Repeat("x,", 40), ","), Options{}); err != nil {
		t.Errorf("one endpoint, named often: %v", err)
	}
}

type safeBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *safeBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *safeBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

type safeCount struct {
	mu sync.Mutex
	n  int
}

func (s *safeCount) add() { s.mu.Lock(); s.n++; s.mu.Unlock() }

func (s *safeCount) get() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.n
}
