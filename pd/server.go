package pd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/process/flagconfig"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/process/telemetry"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/meta/etcd"
)

// Server is a placement driver.
type Server struct {
	config  Config
	log     *slog.Logger
	metrics *metrics

	authenticator *access.Authenticator
	audit         *access.Audit

	listener  net.Listener
	grpc      *grpc.Server
	telemetry *telemetry.Server

	// The next two fields give access to etcd. Server.Run sets them at startup, although a test may supply its own
	// etcd client.
	member atomic.Pointer[etcd.Server] // the embedded etcd server; nil if etcd runs elsewhere
	// etcd is the etcd client. Server.useEtcd replaces it whenever the embedded etcd restarts. So use it only in
	// goroutines started by useEtcd.
	etcd *clientv3.Client

	// entryErr says why this driver's embedded etcd is still waiting to join the etcd cluster. It is nil if etcd is
	// not waiting.
	entryErr atomic.Pointer[error]

	// term holds the state that only the leading driver has. It is nil while this driver does not lead.
	term atomic.Pointer[term]
	// floor is set while this driver is elected, and has yet to raise the cluster to level.Oldest and begin its term.
	floor atomic.Pointer[floorWatch]
	// campaignErr is the error of this server's last attempt to lead, or nil if that attempt succeeded.
	campaignErr atomic.Pointer[error]
	// election is the state of the drivers' election as last read from etcd. It is nil until the first read.
	election atomic.Pointer[meta.Election]
	forward  *forwarder

	certificates certificateReports
	processes    processReports
	// The next two fields are for the driver's status report. They hold this process's share of the machine's memory,
	// and its start time. Server.Run sets both before the server answers calls.
	share   memory.Share
	flags   flagconfig.Settings
	started time.Time
	drivers driverCount
	links   driverLinks

	histories driverHistories
}

// New opens the ports of a placement driver. Nothing runs before Run.
func New(c Config) (*Server, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	if err := listen.CheckAdvertised(c.Addr, c.AdvertiseAddr); err != nil {
		return nil, err
	}
	credentials, err := c.TLS.Server()
	if err != nil {
		return nil, err
	}
	toLeader, err := c.TLS.Client()
	if err != nil {
		return nil, err
	}
	s := &Server{config: c, etcd: c.Etcd, log: c.Log.With("pd", c.Name), authenticator: access.NewAuthenticator()}
	s.audit, err = access.OpenAudit(c.AuditLog, s.log)
	if err != nil {
		return nil, err
	}
	s.forward = &forwarder{server: s, credentials: toLeader}
	s.metrics = newMetrics(s)
	registry := prometheus.NewRegistry()
	if err := registry.Register(s.metrics); err != nil {
		return nil, fmt.Errorf("register metrics: %w", err)
	}
	s.listener, err = c.Listen.On(c.Addr, "addr")
	if err != nil {
		return nil, err
	}
	if err := s.checkProtectable(); err != nil && c.AdminPasswordFile != "" {
		_ = s.listener.Close()
		return nil, fmt.Errorf("--admin-password-file: %w", err)
	}
	s.telemetry, err = telemetry.Listen(c.MetricsAddr, telemetry.Options{
		Registry: registry, Ready: s.ready, Log: s.log, Reach: c.MetricsReach, TLS: c.TLS, Listen: c.Listen,
	})
	if err != nil {
		_ = s.listener.Close()
		return nil, err
	}
	if s.config.AdvertiseAddr == "" {
		s.config.AdvertiseAddr = s.listener.Addr().String()
	}
	s.grpc = newService(s, credentials)
	return s, nil
}

// Addr is where the server can be called.
func (s *Server) Addr() string { return s.config.AdvertiseAddr }

// MetricsAddr returns the address that serves /metrics, /readyz and the other diagnostic pages.
func (s *Server) MetricsAddr() string { return s.telemetry.Addr() }

// Run serves until ctx ends, and then stops within 5 s. It returns earlier if etcd fails permanently, or if the
// cluster still runs a release below the floor.
func (s *Server) Run(ctx context.Context) error {
	s.share, s.flags, s.started = memory.ShareFrom(ctx), flagconfig.SettingsFrom(ctx), time.Now()
	// Start the gRPC and metrics servers before etcd. With an empty data directory, etcd may wait a long time for its
	// peers. The driver should answer calls and health checks during that wait.
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return s.grpc.Serve(s.listener) })
	group.Go(s.telemetry.Serve)
	if err := s.openEtcd(ctx); err != nil {
		if ctx.Err() != nil {
			err = nil // the driver was told to stop, so the start has not failed
		}
		s.closePorts()
		if failure := group.Wait(); !errors.Is(failure, grpc.ErrServerStopped) {
			err = cmp.Or(err, failure)
		}
		return err
	}
	s.log.Info("placement driver serves", "addr", s.Addr(), "metrics", s.MetricsAddr())
	var atEtcd sync.WaitGroup // goroutines that use etcd
	atEtcd.Add(1)
	group.Go(func() error {
		defer atEtcd.Done()
		return s.useEtcd(ctx)
	})
	group.Go(func() error { return s.reportToLeader(ctx) })
	group.Go(func() error { return s.watchDisk(ctx) })
	group.Go(func() error {
		<-ctx.Done()
		s.stop(&atEtcd)
		return nil
	})
	return group.Wait()
}

// stop shuts the server down in at most 4.5 s. First it waits for the goroutines that use etcd. They give up the
// leadership, so that another driver takes over at once. Next it ends the open gRPC calls. It stops etcd last,
// because the first two steps need etcd.
func (s *Server) stop(atEtcd *sync.WaitGroup) {
	within(1500*time.Millisecond, atEtcd.Wait)
	s.closePorts()
	if err := s.closeEtcd(); err != nil {
		s.log.Warn("stopping", "cause", err)
	}
	s.log.Info("placement driver stopped")
}

func (s *Server) closePorts() {
	if !within(500*time.Millisecond, s.grpc.GracefulStop) {
		s.grpc.Stop()
	}
	s.forward.setLeader("")
	ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
	defer cancel()
	_ = s.telemetry.Close(ctx)
}

// within runs the function, and reports whether it returned within the given time. If not, the function keeps
// running.
func within(d time.Duration, do func()) bool {
	done := make(chan struct{})
	go func() {
		defer close(done)
		do()
	}()
	select {
	case <-done:
		return true
	case <-time.After(d):
		return false
	}
}

// ready returns why the server is not ready, or nil.
func (s *Server) ready() error {
	if cause := s.entryErr.Load(); cause != nil {
		return fmt.Errorf("this placement driver waits for the others: %w", *cause)
	}
	e := s.election.Load()
	switch campaignErr := s.campaignErr.Load(); {
	case e == nil && len(s.config.EtcdEndpoints) == 0 && len(s.histories.issues()) == 0:
		return errors.New("the embedded etcd does not serve yet: it may be starting, or lack a quorum of placement drivers")
	case s.withoutQuorum():
		return s.histories.explainNoQuorum()
	case e == nil:
		return fmt.Errorf("etcd at %v does not answer", s.config.EtcdEndpoints)
	case campaignErr != nil && (e.Leader.Addr == "" || e.Leader.Addr == s.Addr()):
		return fmt.Errorf("this placement driver cannot lead, and no other does: %w", *campaignErr)
	case e.Leader.Addr == "":
		return errors.New("no placement driver leads at the moment")
	case s.floor.Load() != nil:
		return nil // the raise needs a store, and deployments start stores only once a driver is ready
	case e.Leader.Addr == s.Addr() && s.term.Load() == nil:
		return errors.New("this placement driver was elected and is loading its records from etcd")
	}
	return nil
}

// errNoQuorum means that etcd has no quorum. No driver can lead then, not even the winner of the last election.
var errNoQuorum = errors.New("the placement drivers have no quorum: most of them do not run, or cannot reach each other")

// withoutQuorum reports whether the embedded etcd knows no leader. That is taken as a sign that it cannot reach a
// majority of etcd's members.
func (s *Server) withoutQuorum() bool {
	member := s.member.Load()
	return member != nil && !member.HasLeader()
}
