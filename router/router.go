package router

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/process/daemon"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/process/telemetry"
	pd "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/api/console"
	"github.com/miruvor/miruvor/router/internal/api/etcd"
	"github.com/miruvor/miruvor/router/internal/api/kv"
	"github.com/miruvor/miruvor/router/internal/api/rpc"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/pubsub"
	"github.com/miruvor/miruvor/router/internal/request/backend"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/request/scan"
	"github.com/miruvor/miruvor/router/internal/request/tracing"
	"github.com/miruvor/miruvor/router/internal/request/watch"
	"github.com/miruvor/miruvor/router/internal/tenant/eviction"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/keycount"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
	"github.com/miruvor/miruvor/router/routing/routes"
)

// Router is one proxy process. It has no persistent state. Routes and users come from the placement driver. If a
// client retries a write on another router, the stores detect the duplicate.
//
// New only opens the ports, so a wrong setting fails before clients can learn of the router. Router.Run then serves
// clients. Until the first routes arrive, the router is not ready and refuses requests.
//
// An interrupted write has an unknown outcome. To avoid interrupting writes, the router shuts down in this order:
//
//  1. It reports that it is not ready, and serves for LeaveDelay while clients move away.
//  2. It refuses new requests with SHUTTING_DOWN. They are safe to retry on another router.
//  3. It waits up to StopTimeout for running requests to finish, and for transactions to release their locks.
//  4. It closes the dispatcher and the connections to stores.
type Router struct {
	config    Config
	placement Placement
	floor     *floor
	cache     *routes.Cache
	pool      *backend.Pool
	guard     *guard.Guard
	ceiling   *ceiling // limits the total memory of all buffers; nil if Config.Memory is not set
	accounts  memory.Accounts

	dispatcher *dispatch.Dispatcher
	calls      *calls.Runner
	scanner    *scan.Scanner
	evictor    *eviction.Evictor
	watches    *watch.Hub
	unread     *budget.Budget // the memory budget for large responses that gRPC clients have not read
	kv         *kv.Service
	// creatingEtcd has an element while a call creates the default etcd.
	creatingEtcd chan struct{}

	tracer      *tracing.Tracer // nil if disabled
	recorder    *load.Recorder
	connections load.Connections
	load        *load.Service
	keyCounts   *keycount.Counter

	mesh       *pubsub.Mesh
	claims     optimistic.Claims // the keys that scripts of any router have claimed
	grpc       *rpc.Server
	redis      *redis           // nil if disabled
	etcd       *etcd.Listener   // nil if disabled
	console    *console.Console // nil if disabled
	frontends  []frontend       // all frontends that are enabled
	addrs      map[*protocol.Protocol]string
	telemetry  *telemetry.Server
	publishing sync.Mutex    // orders the updates of the gRPC health status
	hasRoutes  chan struct{} // closed when the first route table has arrived
	// "leaving" signals that the router has begun to shut down. It is closed when the context passed to Run ends.
	leaving  chan struct{}
	stopping chan struct{} // closed when new requests are turned away
}

// New opens the configured ports, but does not serve yet. The caller must then call Run.
func New(c Config) (*Router, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	r := &Router{
		config: c, placement: c.Placement, cache: &routes.Cache{},
		hasRoutes: make(chan struct{}), leaving: make(chan struct{}), stopping: make(chan struct{}),
	}
	registry := prometheus.NewRegistry()
	for _, step := range []func(*prometheus.Registry) error{
		r.openCeiling, r.connectPD, r.openFloor, r.openGuard, r.openKeyCounts, r.openLoad, r.connectStores, r.registerRoutes,
		r.registerLinks, r.openTracer, r.openCalls, r.listen, r.registerCeiling,
	} {
		if err := step(registry); err != nil {
			r.release()
			return nil, err
		}
	}
	return r, nil
}

// MetricsAddr returns the address on which the router serves metrics, health checks and profiles.
func (r *Router) MetricsAddr() string { return r.telemetry.Addr() }

// Run serves until ctx ends, then lets requests in flight finish within the
// configured time. It returns level.ErrBelowFloor if the cluster is too old for this release.
func (r *Router) Run(ctx context.Context) error {
	defer r.release()
	g, ctx := errgroup.WithContext(ctx)
	for _, f := range r.frontends {
		g.Go(f.Serve)
	}
	g.Go(r.telemetry.Serve)
	g.Go(func() error {
		r.cache.Watch(ctx, r.routeSource(), r.onRoutes, r.config.Log)
		return nil
	})
	g.Go(func() error {
		r.followSuspensions(ctx)
		return nil
	})
	g.Go(func() error {
		r.measureQuotas(ctx)
		return nil
	})
	g.Go(func() error {
		r.keyCounts.Run(ctx)
		return nil
	})
	g.Go(func() error {
		r.watches.Run(r.stopping)
		return nil
	})
	g.Go(func() error {
		r.guard.ShareQuotas(r.stopping, r.mesh.ReportUsage)
		return nil
	})
	if r.ceiling != nil {
		g.Go(func() error {
			r.ceiling.run(r.stopping)
			return nil
		})
	}
	if r.config.MaxAccessAge > 0 {
		g.Go(func() error {
			r.guard.LimitAge(ctx, r.config.MaxAccessAge)
			return nil
		})
	}
	g.Go(func() error {
		r.recorder.Run(ctx)
		return nil
	})
	if r.console != nil {
		g.Go(func() error {
			r.console.Run(ctx)
			return nil
		})
	}
	g.Go(func() error { return r.attach(ctx) })
	// Keep the tracer running after ctx ends, so that it exports the spans of requests that finish during the
	// shutdown.
	traces, endTraces := context.WithCancel(context.WithoutCancel(ctx))
	g.Go(func() error {
		r.tracer.Run(traces, cmp.Or(r.config.Advertise, r.Addr()))
		return nil
	})
	g.Go(func() error {
		defer endTraces()
		<-ctx.Done()
		r.stop(context.Cause(ctx))
		return nil
	})
	r.config.Log.Info("router started", "addr", r.Addr(), "redis", r.RedisAddr(), "http", r.HTTPAddr(), "etcd", r.EtcdAddr(),
		"metrics", r.MetricsAddr(), "pd", r.config.PD)
	return g.Wait()
}

func (r *Router) connectPD(*prometheus.Registry) error {
	if r.placement != nil {
		return nil
	}
	creds, err := r.config.TLS.Client()
	if err != nil {
		return err
	}
	member := "router at " + cmp.Or(r.config.Advertise, r.config.Addr)
	r.placement, err = pd.Open(r.config.PD, pd.Options{Credentials: creds, Dial: r.config.Dial, Log: r.config.Log, Member: member, TLS: r.config.TLS})
	return err
}

func (r *Router) openFloor(*prometheus.Registry) error {
	r.floor = newFloor(r.placement, r.config.Log)
	return nil
}

func (r *Router) connectStores(registry *prometheus.Registry) error {
	creds, err := r.config.TLS.Client()
	if err != nil {
		return err
	}
	r.pool, err = backend.NewPool(backend.Config{
		Streams:       r.config.StreamsPerStore,
		MaxInflight:   r.config.MaxInflightPerStore,
		MaxQueueDelay: r.config.MaxQueueDelay,
		Credentials:   creds,
		Dial:          r.config.Dial,
		Local:         r.config.LocalStore,
		Cluster:       r.cache.Cluster,
		Sent:          registerBatches(registry),
		Notices:       r.newNoticeHandler,
		Log:           r.config.Log,
	})
	return err
}

func (r *Router) openTracer(registry *prometheus.Registry) error {
	var err error
	r.tracer, err = tracing.New(tracing.Config{Endpoint: r.config.OTLPEndpoint, Dial: r.config.Dial, Log: r.config.Log, Metrics: registry})
	return err
}

// openCalls creates the components that run clients' requests, scans and watches. All client protocols share them.
func (r *Router) openCalls(registry *prometheus.Registry) error {
	r.unread = &budget.Budget{Max: r.config.MaxHeldBytes}
	r.unread.Join(r.accounts.GRPCResponses)
	r.dispatcher = dispatch.New(dispatch.Config{
		Routes:           r.cache,
		Stores:           r.pool,
		Local:            r.config.LocalStore,
		Labels:           r.config.Labels,
		Claims:           &r.claims,
		Guard:            r.guard,
		MaxInflight:      r.config.MaxInflight,
		MaxInflightBytes: r.config.MaxInflightBytes,
		Memory:           r.accounts,
		UnreadResponses:  r.unread,
		QueueOf:          rpc.NewQueues(r.config.MaxInflightBytes).Of,
		SlowRequest:      r.config.SlowRequest,
		WriteInterval:    r.config.WriteInterval,
		NoTxnGroups:      r.config.NoTxnGroups,
		Recorder:         r.recorder,
		Tracer:           r.tracer,
		Log:              r.config.Log,
		Metrics:          registry,
	})
	r.calls = &calls.Runner{Dispatcher: r.dispatcher, Routes: r.cache, DefaultTimeout: r.config.DefaultTimeout, Stopping: r.stopping}
	gathered := calls.NewGatherLimiter(r.config.MaxHeldBytes, r.dispatcher)
	gathered.Join(r.accounts.Gathered)
	r.scanner = scan.New(scan.Config{
		Calls: r.calls, Gathered: gathered, MaxScans: r.config.MaxScans, WindowBytes: r.config.ScanWindowBytes, Account: r.accounts.Scans,
	})
	r.evictor = eviction.New(r.calls, r.scanner, r.guard, registry)
	r.watches = watch.NewHub(watch.Config{
		Calls: r.calls, Guard: r.guard, Scan: r.scanner.Send, Metrics: registry, Account: r.accounts.Watches,
		BufferBytes: r.config.watchBufferBytes(), BufferAccount: r.accounts.WatchBuffers,
		MaxWatches: r.config.MaxWatches, RingBytes: r.config.WatchRingBytes, Timeout: min(r.config.DefaultTimeout, maxWatchTimeout), Sample: r.recorder.AddDelivery,
	})
	r.kv = kv.New(kv.Config{
		Calls: r.calls, Scanner: r.scanner, Watches: r.watches, Guard: r.guard, Gathered: gathered, Log: r.config.Log, Metrics: registry,
	})
	return nil
}

func (r *Router) listen(registry *prometheus.Registry) error {
	err := r.openPorts(registry)
	if err != nil {
		return err
	}
	r.telemetry, err = telemetry.Listen(r.config.MetricsAddr,
		telemetry.Options{Registry: registry, Ready: r.Ready, Log: r.config.Log, Reach: r.config.MetricsReach, TLS: r.config.TLS, Listen: r.config.Listen})
	return err
}

// onRoutes handles each new route table from the placement driver. It passes the lists of stores and routers to the
// components that need them, and marks the router as ready.
func (r *Router) onRoutes(t *routes.Table) {
	r.pool.Keep(t.Addrs())
	r.mesh.SetRouters(t.Cluster, t.Routers)
	r.guard.ShareAmong(len(t.Routers))
	r.guard.AssignCounting(r.mesh.ID(), t.Routers)
	r.publishReadiness()
	select {
	case <-r.hasRoutes:
	default:
		close(r.hasRoutes)
	}
}

// measureQuotas keeps measuring how much of each quota is in use, until ctx ends.
//
// It first waits for the routes, which arrive after the quotas. A measurement without routes would fail, and the
// router would then refuse most writes until the next attempt.
func (r *Router) measureQuotas(ctx context.Context) {
	select {
	case <-r.hasRoutes:
		r.guard.CountData(ctx, guard.Sources{Counters: r.scanner.GatherCounters, Scan: r.scanner.Count, Shrink: r.evictor.Shrink}, r.config.Log)
	case <-ctx.Done():
	}
}

// attach registers this router's addresses with the placement driver until ctx ends, so that clients can discover the
// router. It first waits for the floor.
func (r *Router) attach(ctx context.Context) error {
	if err := r.floor.await(ctx); err != nil {
		return err
	}
	self := &pdpb.RouterReport{
		GrpcAddr: cmp.Or(r.config.Advertise, r.Addr()), MetricsAddr: r.MetricsAddr(), NewestLevel: uint32(level.Newest),
		RedisAddr: r.advertised(r.RedisAddr()), HttpAddr: r.advertised(r.HTTPAddr()),
	}
	self.KnowsStorageQuotas = true
	if r.etcd != nil {
		self.EtcdAddr, self.EtcdNamespace = r.etcd.Advertised(), r.config.EtcdNamespace
	}
	self.PeerAddr = r.config.peerAddr(ctx, r.Addr())
	r.load.SetAddr(self.PeerAddr)
	self.PeerId = r.mesh.ID()
	for ctx.Err() == nil {
		// A router that is unfit for the cluster is refused its routes too. It keeps running, so that it can say why.
		if err := r.report(ctx, self); ctx.Err() == nil && status.Code(err) != codes.FailedPrecondition {
			return fmt.Errorf("listing this router at the placement driver: %w", err)
		}
		select {
		case <-time.After(refusedPause):
		case <-ctx.Done():
		}
	}
	return nil
}

// advertised returns the address to publish for a listener. A wildcard host is replaced by the
// host of Config.Advertise.
func (r *Router) advertised(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "" // the listener is disabled
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		if advertisedHost, _, err := net.SplitHostPort(r.config.Advertise); err == nil {
			host = advertisedHost
		}
	}
	return net.JoinHostPort(host, port)
}

// stop shuts the router down. It first reports "not ready", but keeps serving for LeaveDelay while clients move to
// other routers. It then rejects new requests, and waits for those in flight.
func (r *Router) stop(cause error) {
	r.config.Log.Info("router stopping", "inflight", r.dispatcher.Inflight())
	r.grpc.SetLeaving()
	close(r.leaving)
	r.publishReadiness()
	// Keep serving for LeaveDelay, so that clients can move to other routers. Skip that if the router runs inside a
	// store's process and the store has failed, because the process must then restart soon. Below the floor, the router
	// has never had a client.
	if !errors.Is(cause, daemon.ErrHostEnded) && !errors.Is(cause, level.ErrBelowFloor) {
		<-time.After(r.config.LeaveDelay)
	}

	close(r.stopping)
	ctx, cancel := context.WithTimeout(context.Background(), r.config.StopTimeout)
	defer cancel()
	cancelAbort := context.AfterFunc(ctx, r.dispatcher.Close)
	var drained sync.WaitGroup
	for _, f := range r.frontends {
		drained.Go(func() { f.Drain(ctx) })
	}
	drained.Wait()
	r.dispatcher.Drain(ctx)
	cancelAbort()
	r.dispatcher.Close()
	r.pool.Close()
	_ = r.telemetry.Close(ctx) // an error only means that a request for metrics was cut off
}

// release frees the resources that New has acquired. It is safe to call even if the router has already been stopped.
func (r *Router) release() {
	r.tracer.Close()
	if r.mesh != nil {
		r.mesh.Close()
	}
	if r.pool != nil {
		r.pool.Close()
	}
	for _, f := range r.frontends {
		f.Close()
	}
	if r.telemetry != nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = r.telemetry.Close(ctx)
	}
	if own, ok := r.placement.(io.Closer); ok && r.config.Placement == nil {
		_ = own.Close()
	}
}
