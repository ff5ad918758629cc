package resptest

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/proto/relaypb"
	"github.com/miruvor/miruvor/router/internal/redis/pubsub"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// Serve starts a server for the test and returns its address. Jobs get a minute to run and a minute for their retries,
// so that a busy machine does not end them.
func Serve(t testing.TB, store resp.Store, change func(*resp.Config)) (*resp.Server, string) {
	t.Helper()
	return ServeOver(t, store, change, func(l net.Listener) net.Listener { return l })
}

// ServeOver is like Serve, but wraps the listener with the given function.
func ServeOver(t testing.TB, store resp.Store, change func(*resp.Config), kind func(net.Listener) net.Listener) (*resp.Server, string) {
	t.Helper()
	c := resp.Config{Store: store, AllowFlush: true, Version: "test", RunTime: time.Minute, RetryTime: time.Minute}
	c.Guard = guard.Open()
	c.EditAccess = func(_ context.Context, _, _ string, edit func(*pdpb.AccessPolicy) error) error {
		next := proto.CloneOf(c.Guard.Policy().Record())
		if err := edit(next); err != nil {
			return err
		}
		c.Guard.Enforce(next)
		return nil
	}
	if change != nil {
		change(&c)
	}
	s, err := resp.New(c)
	if err != nil {
		t.Fatal(err)
	}
	l, err := nettest.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l = kind(l)
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(context.Background(), l) }()
	t.Cleanup(func() {
		_ = l.Close()
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		s.Stop(ctx)
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return s, l.Addr().String()
}

// Concurrent makes the pipelines of the root concurrent.
func Concurrent(c *resp.Config) { c.Pipelines = resp.PipelinesConcurrent }

// Dial starts a server for the test, and returns a connection to it.
func Dial(t *testing.T, store resp.Store, change func(*resp.Config)) *redistest.Conn {
	t.Helper()
	_, addr := Serve(t, store, change)
	return redistest.Dial(t, addr)
}

// ServeMesh starts n servers that share one fake store and forward Pub/Sub messages to each other. It returns their
// addresses.
func ServeMesh(t *testing.T, n int) (addrs []string) {
	store := NewStore()
	for _, p := range NewMesh(t, n) {
		_, addr := Serve(t, store, func(c *resp.Config) { c.Mesh = p.Mesh })
		addrs = append(addrs, addr)
	}
	return addrs
}

// MeshPeer is the part of one router that talks to the others.
type MeshPeer struct {
	*pubsub.Mesh
	// Stop closes the peer's port.
	Stop func()
}

// NewMesh connects n peers over loopback.
func NewMesh(t *testing.T, n int) (peers []MeshPeer) {
	var routers []*pdpb.RouterReport
	for range n {
		m := pubsub.NewMesh(resp.NewHub(0), pubsub.Config{
			Dial: func(addr string) (*grpc.ClientConn, error) {
				return grpc.NewClient("passthrough:///"+addr, append(callstream.DialOptions(insecure.NewCredentials()), grpc.WithContextDialer(nettest.Dial))...)
			},
			IsNode: func(context.Context) bool { return true }, MaxWait: time.Minute, Log: slog.New(slog.DiscardHandler),
		})
		l, err := nettest.Listen("127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		server := grpc.NewServer(callstream.ServerOptions()...)
		relaypb.RegisterRelayServer(server, m)
		go func() { _ = server.Serve(l) }() // Serve returns when the peer is stopped.
		t.Cleanup(server.Stop)
		t.Cleanup(m.Close)
		peers = append(peers, MeshPeer{m, server.Stop})
		routers = append(routers, &pdpb.RouterReport{RedisAddr: "redis:1", PeerAddr: l.Addr().String(), PeerId: m.ID()})
	}
	for _, p := range peers {
		p.SetRouters(1, routers)
	}
	return peers
}

// InOneRound makes the jobs of several pipelines run in one round. It blocks the job queue of the hash tag {t}, sends
// the pipelines in order on separate connections, and then unblocks the queue. It returns the first word of each
// pipeline's last reply, and the number of commits. Call it in virtual time, because a round has a time limit.
func InOneRound(t *testing.T, m *Store, pipelines ...string) (last []string, commits int64) {
	t.Helper()
	blocked, open := make(chan struct{}), make(chan struct{})
	s, addr := Serve(t, Intercept(m, func(r *kvpb.Request) *kvpb.Response {
		if string(r.GetGet().GetKey()) == "{t}gate" {
			close(blocked)
			<-open
		}
		return nil
	}), nil)
	redistest.Dial(t, addr).Send(Commands("eval return(1) 1 {t}gate"))
	<-blocked
	var conns []*redistest.Conn
	for i, commands := range pipelines {
		conns = append(conns, redistest.Dial(t, addr))
		conns[i].Send(Commands(commands))
		waittest.Until(t, "the script is queued", func() bool { return Metric(s, "pending_scripts") == int64(i+2) })
	}
	close(open)
	for i, c := range conns {
		for range strings.Count(pipelines[i], "; ") {
			c.Answer()
		}
		last = append(last, strings.Fields(c.Answer())[0])
	}
	waittest.Until(t, "all memory is released", func() bool { return Metric(s, "held_bytes") == 0 })
	return last, Metric(s, "script_commits_total")
}

// Metric returns the value of a server's counter or gauge, whose name is given without miruvor_router_redis_.
func Metric(s *resp.Server, name string) int64 {
	registry := prometheus.NewRegistry()
	s.Register(registry)
	families, err := registry.Gather()
	if err != nil {
		panic(err)
	}
	for _, family := range families {
		if family.GetName() == "miruvor_router_redis_"+name {
			m := family.GetMetric()[0]
			return int64(m.GetCounter().GetValue() + m.GetGauge().GetValue())
		}
	}
	panic("the Redis server has no metric " + name)
}
