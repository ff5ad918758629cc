package kvnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/hop"
	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/process/telemetry"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/pdcopy"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/kvnode/snapshot"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/diagpb"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// Node is one storage node. Its Run method may be called only once.
type Node struct {
	config    Config
	started   time.Time
	dir       dataDir
	summary   summaryWriter
	aside     *asideDirs
	oldLogs   unreadableLogs
	telemetry *telemetry.Server
	listener  net.Listener
	server    *grpc.Server
	hops      *hop.Server // serves the streams of routers and of other stores
	health    *health.Server
	engine    engine.Engine
	local     *localspace.Records
	pd        *client.Client
	segments  *segment.Dir
	log       logPlace
	transport *transport.Transport
	snapshots *snapshot.Sender
	throttle  *snapshot.Throttle
	store     *store.Store
	announcer announcer
	readiness readiness
	records   *pdcopy.Copy
	refusals  peerRefusals
	monitor   *monitor // collects the store's problems; set before the node begins to serve

	// admitted is closed when the placement driver has accepted this boot.
	admitted chan struct{}
	// phase says what the node is waiting for. It is "" while the node serves.
	phase atomic.Pointer[string]
	// reportNow asks for an early heartbeat to the placement driver. A signal on "answered" means that the driver has
	// responded to a heartbeat.
	reportNow, answered chan struct{}
	// fatal receives the error that makes Run end.
	fatal    chan error
	stopping chan struct{}
	drainer  *drainer // drainer lets a stopping node wait until the routers' open requests have finished.
	loops    sync.WaitGroup
}

// New returns a Node. It binds the node's ports at once, so that a port conflict is reported before other failures of
// the start.
func New(c Config) (*Node, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	n := &Node{
		config: c, started: time.Now(), dir: dataDir(c.DataDir), admitted: make(chan struct{}), stopping: make(chan struct{}),
		drainer: newDrainer(), fatal: make(chan error, 1), health: health.NewServer(),
		reportNow: make(chan struct{}, 1), answered: make(chan struct{}),
	}
	n.readiness = readiness{dir: n.dir, log: c.Log}
	n.summary.dir, n.summary.log = n.dir, n.config.Log
	n.setPhase("starting")
	if err := listen.CheckAdvertised(c.Addr, c.AdvertiseAddr); err != nil {
		return nil, err
	}
	var err error
	if n.listener, err = c.Listen.On(c.Addr, "addr"); err != nil {
		return nil, err
	}
	n.telemetry, err = telemetry.Listen(c.MetricsAddr, telemetry.Options{
		Registry: c.Metrics, Ready: n.ready, Log: c.Log, Reach: c.MetricsReach, TLS: c.TLS, Listen: c.Listen,
	})
	if err != nil {
		return nil, errors.Join(err, n.listener.Close())
	}
	return n, nil
}

// Addr is where routers and stores reach the node.
func (n *Node) Addr() string {
	if n.config.AdvertiseAddr != "" {
		return n.config.AdvertiseAddr
	}
	return n.listener.Addr().String()
}

// MetricsAddr is where the node serves its metrics.
func (n *Node) MetricsAddr() string { return n.telemetry.Addr() }

func (n *Node) setPhase(phase string) { n.phase.Store(&phase) }

// ready returns why the node is not ready to serve, or nil. The page /readyz shows the result. The monitor's
// problems count only through the placement driver, which knows whether other stores share them.
func (n *Node) ready() error {
	if phase := *n.phase.Load(); phase != "" {
		return errors.New(phase)
	}
	return n.readiness.check(time.Now())
}

// Run serves until ctx ends or the node must stop, and returns why.
func (n *Node) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	n.loops.Go(func() {
		if err := n.telemetry.Serve(); err != nil {
			n.fail(fmt.Errorf("serve metrics: %w", err))
		}
	})
	err := n.open(ctx)
	if err == nil {
		err = n.serve(ctx)
	} else if n.pd != nil && isUnusable(err) {
		err = n.requestReplacement(ctx, err)
	}
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		err = nil // the node was told to stop before it began to serve
	}
	cancel()
	return errors.Join(err, n.close())
}

// fail makes Run end with the given error. If fail is called several times, only the first error counts.
func (n *Node) fail(err error) {
	select {
	case n.fatal <- err:
	default:
	}
}

// open recovers the stored state and joins the cluster.
func (n *Node) open(ctx context.Context) error {
	if err := n.openPD(); err != nil {
		return err
	}
	if err := n.openEngineWhenRoom(ctx); err != nil {
		return err
	}
	if err := n.checkOwner(); err != nil {
		return err
	}
	n.records = pdcopy.Open(n.config.DataDir, n.local.Identity.DirectoryId, n.config.Log)
	isNew := n.local.Identity.Store == 0
	if isNew {
		if err := n.join(ctx); err != nil {
			return err
		}
	}
	if err := n.openSegments(); err != nil {
		return err
	}
	if err := n.openStore(); err != nil {
		return err
	}
	if err := n.beginSummary(); err != nil {
		return err
	}
	if !isNew {
		n.registerInBackground(ctx)
	}
	return nil
}

func (n *Node) openEngine() (err error) {
	_ = os.MkdirAll(n.config.DataDir, 0o750) // An error is ignored here, because prepareDir below reports it.
	if n.config.logSuffix, err = n.dir.logSuffix(); err != nil {
		n.config.Log.Warn("cannot record the path of the data directory; check the disk", "cause", err)
	}
	if err := n.prepareDir(); err != nil {
		return err
	}
	dir, err := filepath.Abs(n.config.DataDir)
	if err != nil {
		return err
	}
	if n.engine, err = n.config.OpenEngine(filepath.Join(dir, "db"), n.config.Metrics); err != nil {
		return err
	}
	osBoot, err := segment.OSBoot()
	if err != nil {
		return fmt.Errorf("learn the machine's boot id: %w", err)
	}
	n.local, err = localspace.Open(n.engine, localspace.Start{
		OSBoot: cmp.Or(n.config.OSBoot, osBoot), Random: rand.Uint64, RestoreAs: n.config.restoredCluster(),
		Suspect: n.checkDataLoss(), RejoinOldCopy: n.config.CopiedRaftLog == segment.DiscardCopies,
	})
	return err
}

// serve runs the node until ctx ends or a fatal error occurs.
func (n *Node) serve(ctx context.Context) error {
	n.startMonitor(ctx)
	n.readiness.start(time.Now())
	n.openAsideDirs()
	n.oldLogs.logDir = n.log.dir
	_ = n.oldLogs.refresh() // The first heartbeat needs the list, and run retries a failure.
	n.loops.Go(func() { n.oldLogs.run(ctx) })
	n.listenAndServe()
	n.loops.Go(func() { n.report(ctx) })
	n.loops.Go(func() { n.aside.run(ctx) })
	n.loops.Go(func() { n.updateSummary(ctx) })
	n.loops.Go(func() { n.saveWitnessed(ctx) })
	n.store.Start()
	n.setPhase("")
	id := n.local.Identity
	n.config.Log.Info("serving", "store", id.Store, "cluster", fmt.Sprintf("%016x", id.Cluster),
		"boot", n.local.Boot.Boot, "addr", n.Addr(), "data", n.config.DataDir, "log", n.log.dir)
	select {
	case <-ctx.Done():
		n.config.Log.Info("stopping")
		n.setPhase("stopping")
		n.transferLeaderships()
		return nil
	case err := <-n.fatal:
		if n.store.Failed() {
			n.reportFailure(err)
		}
		return err
	}
}

func (n *Node) listenAndServe() {
	// Ignore the error, because an earlier step of the start has already loaded the same TLS files.
	creds, _ := n.config.TLS.InternalServer()
	n.hops = hop.NewServer()
	n.hops.Cluster = ident.ClusterID(n.local.Identity.Cluster)
	n.enableRelay()
	n.transport.Register(n.hops)
	kvpb.RegisterShardsServer(n.hops, &shardsServer{node: n})
	n.server = grpc.NewServer(n.hops.WrapCredentials(creds))
	grpc_health_v1.RegisterHealthServer(n.server, n.health)
	diagpb.RegisterDiagnosticsServer(n.server, n.telemetry.Pages())
	reflection.Register(n.server)
	n.loops.Go(func() {
		if err := n.server.Serve(n.listener); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			n.fail(fmt.Errorf("serve: %w", err))
		}
	})
}

// close stops the node's components in the reverse order of their start. Requests in flight get up to StopTimeout to
// complete.
func (n *Node) close() error {
	n.setPhase("stopping")
	n.health.Shutdown()
	close(n.stopping)
	ctx, cancel := context.WithTimeout(context.Background(), n.config.StopTimeout)
	defer cancel()
	// Requests in flight may need a quorum, so drain them before closing the transport.
	n.drainer.close(ctx)
	if n.transport != nil {
		n.transport.Close()
	}
	if n.server != nil {
		n.hops.Close()
		stopServer(ctx, n.server)
	} else {
		_ = n.listener.Close()
	}
	if n.snapshots != nil {
		n.snapshots.Close()
	}
	var err error
	if n.store != nil {
		err = n.store.Close()
	}
	err = errors.Join(err, n.telemetry.Close(ctx))
	if n.pd != nil {
		err = errors.Join(err, n.pd.Close())
	}
	n.loops.Wait()
	err = errors.Join(err, n.summary.end())
	if n.segments != nil {
		err = errors.Join(err, n.segments.Close())
	}
	if n.local != nil {
		n.local.Close()
	}
	// If the store has failed, leave the engine open, as a crash would. Closing it would write to the disk, and
	// RocksDB aborts the process if it writes again after a failed write.
	if n.engine != nil && (n.store == nil || !n.store.Failed()) {
		err = errors.Join(err, n.engine.Close())
	}
	return err
}

// stopServer stops the server, and lets running calls finish until ctx ends.
func stopServer(ctx context.Context, s *grpc.Server) {
	stopped := make(chan struct{})
	go func() {
		s.GracefulStop()
		close(stopped)
	}()
	select {
	case <-stopped:
	case <-ctx.Done():
		s.Stop()
		<-stopped
	}
}
