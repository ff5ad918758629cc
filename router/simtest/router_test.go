package simtest

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"sync"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/proto/relaypb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/api/kv"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/pubsub"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/request/scan"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/partition"
)

// router is one process of a router, wired as package router does it, but without sockets.
type router struct {
	world      *world
	network    *network
	dispatcher *dispatch.Dispatcher
	mesh       *pubsub.Mesh
	redis      *resp.Server
	listener   *pipes
	// peers serves the other router, which sends its claims.
	peers        *grpc.Server
	peerListener *bufconn.Listener
	stopRoutes   context.CancelFunc
}

func startRouter(w *world) *router {
	log, cache := slog.New(slog.DiscardHandler), &routes.Cache{}
	r := &router{
		world: w, network: &network{world: w, cutUntil: map[ident.ShardID]time.Time{}},
		listener: &pipes{accepted: make(chan net.Conn), closed: make(chan struct{})},
		peers:    grpc.NewServer(), peerListener: bufconn.Listen(4 << 10),
	}
	claims := &optimistic.Claims{}
	r.dispatcher = dispatch.New(dispatch.Config{
		Routes: cache, Stores: r.network, Local: localStore{r.network, cache}, Claims: claims, AlwaysShare: w.sharesGets(),
		MaxInflight: 1 << 10, MaxInflightBytes: 1 << 30, UnreadResponses: &budget.Budget{Max: 1 << 30},
		QueueOf: func(context.Context) *budget.Budget { return nil }, Log: log, Metrics: prometheus.NewRegistry(),
	})
	r.mesh = pubsub.NewMesh(resp.NewHub(1<<20), pubsub.Config{Dial: w.dialPeer, IsNode: func(context.Context) bool { return true }, Log: log})
	relaypb.RegisterRelayServer(r.peers, relay{r.mesh, w})
	users := guard.Open()
	users.Enforce(&pdpb.AccessPolicy{}) // it reserves no prefixes, so one call can use keys in and outside a namespace
	runner, gathered := &calls.Runner{Dispatcher: r.dispatcher, Routes: cache, DefaultTimeout: w.timeout}, calls.NewGatherLimiter(1<<30, nil)
	scanner := scan.New(scan.Config{Calls: runner, Gathered: gathered, WindowBytes: 1 << 20, MaxScans: 1 << 10})
	service := kv.New(kv.Config{Calls: runner, Scanner: scanner, Guard: users, Gathered: gathered, Log: log, Metrics: prometheus.NewRegistry()})
	config := resp.Config{
		Store: store{dispatcher: r.dispatcher, scanner: scanner, kv: service, timeout: w.timeout},
		Mesh:  r.mesh, RunTime: w.timeout / 2, RetryTime: w.timeout / 2,
		Pipelines: w.pipelines(), Guard: users, Claims: claims, WideAfterKeys: w.wideAfterKeys(),
		ShardOf: func(key []byte) ident.ShardID { return cache.Table().Find(key).Shard },
	}
	if w.user != nil {
		w.user.configure(&config)
	}
	var err error
	r.redis, err = resp.New(config)
	if err != nil {
		w.t.Fatal(err)
	}
	var ctx context.Context
	ctx, r.stopRoutes = context.WithCancel(context.Background())
	go cache.Watch(ctx, routertest.Placement{Cluster: w.cluster}, func(*routes.Table) {}, log)
	go func() { _ = r.peers.Serve(r.peerListener) }()
	go func() { _ = r.redis.Serve(context.Background(), r.listener) }()
	synctest.Wait() // it has routes
	return r
}

// kill cuts the router off at once, with its locks and claims. Its goroutines end later.
func (r *router) kill() {
	r.network.dead.Store(true)
	_ = r.listener.Close()
	r.mesh.Close()
	r.peers.Stop()
	r.dispatcher.Close()
	r.stopRoutes()
	r.world.stopping.Go(func() { r.redis.Stop(context.Background()) })
}

// dialPeer connects to the router whose ID is the address.
func (w *world) dialPeer(addr string) (*grpc.ClientConn, error) {
	dial := func(ctx context.Context, id string) (net.Conn, error) {
		for i := range w.routers {
			if r := w.router(i); r.mesh.ID() == id {
				return r.peerListener.DialContext(ctx)
			}
		}
		return nil, errReset
	}
	return grpc.NewClient("passthrough:///"+addr, grpc.WithContextDialer(dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
}

// relay delays the messages between routers.
type relay struct {
	*pubsub.Mesh
	world *world
}

func (r relay) Forward(ctx context.Context, request *relaypb.ForwardRequest) (*relaypb.ForwardResponse, error) {
	time.Sleep(r.world.between(100*time.Microsecond, 2*time.Millisecond)) // on the fake clock
	for _, op := range request.Ops {
		if op.Verb == relaypb.Verb_VERB_CLAIM_TURN {
			r.world.count("claim")
		}
	}
	return r.Mesh.Forward(ctx, request)
}

// pipes is a listener in memory. Close also closes its connections.
type pipes struct {
	accepted chan net.Conn
	closed   chan struct{}

	mu    sync.Mutex
	conns []net.Conn
}

// dial returns a closed connection after Close.
func (l *pipes) dial() net.Conn {
	near, far := net.Pipe()
	l.mu.Lock()
	l.conns = append(l.conns, far)
	l.mu.Unlock()
	select {
	case l.accepted <- far:
	case <-l.closed:
		_ = far.Close()
	}
	return near
}

func (l *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipes) Close() error {
	close(l.closed)
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		_ = c.Close()
	}
	return nil
}

func (*pipes) Addr() net.Addr { return &net.TCPAddr{} }

// store passes the requests of the Redis server to the dispatcher. The clients need no other method.
type store struct {
	resp.Store
	dispatcher *dispatch.Dispatcher
	scanner    *scan.Scanner
	kv         *kv.Service
	timeout    time.Duration
}

var internalCtx = guard.Trusted(context.Background())

func (store) Ready() bool { return true }

func (store) Status() resp.Status { return resp.Status{Shards: firstShards} }

func (s store) Timeout() time.Duration { return s.timeout }

func (s store) Start(ctx context.Context, r *kvpb.Request, respond func(*kvpb.Response)) {
	s.dispatcher.Start(ctx, r, time.Now().Add(s.timeout), respond)
}

func (s store) StartUntil(ctx context.Context, r *kvpb.Request, deadline time.Time, respond func(*kvpb.Response)) {
	s.dispatcher.Start(ctx, r, deadline, respond)
}

func (s store) StartInternal(r *kvpb.Request, o transact.Options, respond func(*kvpb.Response)) {
	if page := r.GetScanPage(); page != nil && partition.OfKeys(page.Start, page.End) == partition.Whole {
		go func() { respond(s.scanner.Page(transact.WithFreeze(internalCtx, o.FreezeID), page, s.until(o))) }()
		return
	}
	s.dispatcher.StartInternal(internalCtx, r, o, s.until(o), respond)
}

func (s store) StartTxn(ctx context.Context, r *kvpb.Request, o transact.Options, respond func(transact.Result)) {
	s.dispatcher.StartTxn(ctx, r, o, s.until(o), respond)
}

func (s store) StartTxnInternal(r *kvpb.Request, o transact.Options, respond func(transact.Result)) {
	s.StartTxn(internalCtx, r, o, respond)
}

func (s store) Scan(ctx context.Context, r *kvpb.ScanRequest, yield func(*kvpb.Record) bool) error {
	return s.scanner.Each(ctx, r, yield)
}

func (s store) ListKeys(ctx context.Context, ranges []keyspace.Range, limit int, yield func(*kvpb.Record) bool) error {
	return s.kv.EachOfOneState(ctx, ranges, &kvpb.ScanRequest{KeysOnly: true, Limit: uint64(limit)}, yield)
}

func (s store) Flush(ctx context.Context, ranges []keyspace.Range) *kvpb.ErrorDetail {
	return s.dispatcher.Flush(ctx, ranges, time.Now().Add(s.timeout))
}

func (s store) until(o transact.Options) time.Time { return cmp.Or(o.Until, time.Now().Add(s.timeout)) }
