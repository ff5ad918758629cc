package router

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/session"
	"github.com/miruvor/miruvor/internal/telemetry"
	pd "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/backend"
	"github.com/miruvor/miruvor/router/rest"
	"github.com/miruvor/miruvor/router/routes"
)

// Router is one proxy: New listens, Run serves.
type Router struct {
	config    Config
	placement Placement
	cache     *routes.Cache
	pool      *backend.Pool
	control   *control

	grpc      *grpcDoor
	redis     *redis       // nil: there is none
	http      *rest.Server // nil: there is none
	doors     []door       // all that there are
	telemetry *telemetry.Server
	leaving   chan struct{} // closed when Run is told to stop
	stopping  chan struct{} // closed when new requests are turned away
}

// New listens on the configured addresses and starts nothing. Run must follow.
func New(c Config) (*Router, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	r := &Router{config: c, placement: c.Placement, cache: &routes.Cache{}, leaving: make(chan struct{}), stopping: make(chan struct{})}
	registry := prometheus.NewRegistry()
	for _, step := range []func(*prometheus.Registry) error{r.join, r.connect, r.listen} {
		if err := step(registry); err != nil {
			r.release()
			return nil, err
		}
	}
	return r, nil
}

// Addr is where clients reach the router over gRPC.
func (r *Router) Addr() string { return r.grpc.Addr() }

// MetricsAddr is where people and monitoring do.
func (r *Router) MetricsAddr() string { return r.telemetry.Addr() }

// Ready says what keeps the router from serving, nil if nothing does.
func (r *Router) Ready() error {
	select {
	case <-r.leaving:
		return errors.New("the router is stopping")
	default:
		return r.cache.Ready(r.placement)
	}
}

// Run serves until ctx ends, then lets requests under way finish within the
// configured time.
func (r *Router) Run(ctx context.Context) error {
	defer r.release()
	g, ctx := errgroup.WithContext(ctx)
	for _, d := range r.doors {
		g.Go(d.Serve)
	}
	g.Go(r.telemetry.Serve)
	g.Go(func() error {
		r.cache.Watch(ctx, r.placement, r.learned, r.config.Log)
		return nil
	})
	g.Go(func() error { return r.attach(ctx) })
	g.Go(func() error {
		<-ctx.Done()
		r.stop()
		return nil
	})
	r.config.Log.Info("router serves", "addr", r.Addr(), "redis", r.RedisAddr(), "http", r.HTTPAddr(), "metrics", r.MetricsAddr(), "pd", r.config.PD)
	return g.Wait()
}

// join prepares the way to the placement driver.
func (r *Router) join(*prometheus.Registry) error {
	if r.placement != nil {
		return nil
	}
	creds, err := r.config.TLS.Client()
	if err != nil {
		return err
	}
	member := "router at " + cmp.Or(r.config.Advertise, r.config.Addr)
	r.placement, err = pd.Open(r.config.PD, pd.Options{Credentials: creds, Log: r.config.Log, Member: member})
	return err
}

// connect prepares the way to the stores.
func (r *Router) connect(registry *prometheus.Registry) error {
	creds, err := r.config.TLS.Client()
	if err != nil {
		return err
	}
	r.control = &control{
		cache: r.cache, session: session.New(rand.Uint64()), slow: newSlowLog(r.config.Log, max(0, r.config.SlowRequest)),
		admission: admission{maxRequests: int64(r.config.MaxInflight), maxBytes: r.config.MaxInflightBytes},
	}
	r.control.metrics = newMetrics(registry, r.control)
	r.pool, err = backend.NewPool(backend.Config{
		Streams:       r.config.StreamsPerStore,
		MaxInflight:   r.config.MaxInflightPerStore,
		MaxQueueDelay: r.config.MaxQueueDelay,
		Credentials:   creds,
		Cluster:       r.cache.Cluster,
		Sent:          r.control.metrics.sent,
		Log:           r.config.Log,
	})
	r.control.pool = r.pool
	return err
}

// listen opens the front doors.
func (r *Router) listen(registry *prometheus.Registry) error {
	s := &server{
		control: r.control, config: r.config, scans: make(chan struct{}, r.config.MaxScans), stopping: r.stopping,
		held: &held{budget: &budget.Budget{Max: r.config.MaxHeldBytes}, admission: &r.control.admission},
	}
	r.control.great = newGreatValues(s.held.budget)
	for _, open := range []func(*server, *prometheus.Registry) error{r.openGRPC, r.openRedis, r.openHTTP} {
		if err := open(s, registry); err != nil {
			return err
		}
	}
	var err error
	r.telemetry, err = telemetry.Listen(r.config.MetricsAddr, telemetry.Options{Registry: registry, Ready: r.Ready, Log: r.config.Log})
	return err
}

// learned is shown every table that the placement driver sends.
func (r *Router) learned(t *routes.Table) {
	r.pool.Keep(t.Addrs())
	r.grpc.setHealth(healthpb.HealthCheckResponse_SERVING)
}

// attach keeps this router listed for clients that ask who serves.
func (r *Router) attach(ctx context.Context) error {
	self := &pdpb.RouterReport{
		GrpcAddr: r.config.Advertise, MetricsAddr: r.MetricsAddr(), NewestLevel: uint32(level.Newest),
		RedisAddr: r.advertised(r.RedisAddr()), HttpAddr: r.advertised(r.HTTPAddr()),
	}
	if self.GrpcAddr == "" {
		self.GrpcAddr = r.Addr()
	}
	if err := r.placement.AttachRouter(ctx, self); ctx.Err() == nil {
		return fmt.Errorf("listing this router at the placement driver: %w", err)
	}
	return nil
}

// advertised is what clients are told of a further door: its address, with the
// host that they are told for the first one if the door is open to all.
func (r *Router) advertised(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "" // no such door
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		if told, _, err := net.SplitHostPort(r.config.Advertise); err == nil {
			host = told
		}
	}
	return net.JoinHostPort(host, port)
}

// stop leaves, turns new requests away, waits for those under way and closes
// the doors.
func (r *Router) stop() {
	r.config.Log.Info("router stops", "inflight", r.control.admission.requests.Load())
	r.grpc.health.Shutdown()
	close(r.leaving)
	<-time.After(r.config.LeaveDelay)

	close(r.stopping)
	ctx, cancel := context.WithTimeout(context.Background(), r.config.StopTimeout)
	defer cancel()
	cut := context.AfterFunc(ctx, func() { r.control.closing.Store(true) })
	var drained sync.WaitGroup
	for _, d := range r.doors {
		drained.Go(func() { d.Drain(ctx) })
	}
	drained.Wait()
	cut()
	r.control.closing.Store(true)
	r.pool.Close()
	_ = r.telemetry.Close(ctx) // it has nothing to lose
}

// release gives back what New took. It may be called after stop.
func (r *Router) release() {
	if r.pool != nil {
		r.pool.Close()
	}
	for _, d := range r.doors {
		d.Close()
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
