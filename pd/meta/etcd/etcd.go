package etcd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"go.uber.org/zap"

	"github.com/miruvor/miruvor/internal/net/address"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
)

// Config configures the etcd member that is embedded in a placement driver.
type Config struct {
	// Name is the member's name, as used in the field InitialCluster.
	Name string
	// Dir holds the member's log and database.
	Dir string
	// ClientAddr and PeerAddr are the host:port addresses to listen on. This placement driver does not use the client
	// port itself. Other drivers connect to that port when they join.
	ClientAddr, PeerAddr string
	// AdvertiseHost is the host that other members are told to dial if this member listens on a wildcard such as
	// 0.0.0.0.
	AdvertiseHost string
	// InitialCluster lists all members as name=host:port, separated by commas. It is used only if the member has an
	// empty directory or a new address. An empty list means that there are no other members.
	InitialCluster string
	// Join lists the client addresses of running members. A new member joins them, and replaces a dead member that
	// has the same name.
	Join []string
	// Alone makes this member the only one, by removing all others. Use it only if the others are lost for good. It
	// takes effect at one start only. To use it again, first start the member once with Alone unset.
	Alone bool
	TLS   tlsconfig.Files
	Log   *slog.Logger
	// HoldsLease, if set, reports whether the named driver is still renewing its lease in etcd. That shows that the
	// driver is running, even if this machine cannot reach it.
	HoldsLease func(context.Context, *clientv3.Client, string) (bool, error)
	// MayJoin, if set, is asked before this member changes the cluster in order to join it. level.ErrBelowFloor is final.
	MayJoin func(context.Context, *clientv3.Client) error
	// Waiting, if set, is called with the reason why Start has not returned yet.
	Waiting func(cause error)

	// grace is how long to wait for a silent member that may be restarting. It defaults to restartGrace, and tests
	// shorten it.
	grace time.Duration
}

// members parses the field InitialCluster. If that field is empty, the result lists only this member.
func (c Config) members() ([]member, error) {
	if c.InitialCluster == "" {
		return []member{{c.Name, c.advertised(c.PeerAddr)}}, nil
	}
	var all []member
	for part := range strings.SplitSeq(c.InitialCluster, ",") {
		name, addr, ok := strings.Cut(strings.TrimSpace(part), "=")
		if !ok || name == "" || addr == "" {
			return nil, fmt.Errorf("--initial-cluster: %q is not of the form name=host:port", part)
		}
		if _, rest, hasScheme := strings.Cut(addr, "://"); hasScheme {
			addr = rest
		}
		all = append(all, member{name, addr})
	}
	if !slices.ContainsFunc(all, func(m member) bool { return m.name == c.Name }) {
		return nil, fmt.Errorf("--initial-cluster %s does not list this one: add %s=%s or correct --name",
			c.InitialCluster, c.Name, c.advertised(c.PeerAddr))
	}
	return all, nil
}

type member struct{ name, addr string }

// Server is a running etcd member, embedded in this process.
type Server struct {
	etcd   *embed.Etcd
	client *clientv3.Client
	log    logCore
	place  *os.File // the data directory, held open for its lock
	close  sync.Once

	ready    chan struct{}
	outdated <-chan error // from [panicHook]

	relocation atomic.Pointer[Relocation]

	files       tlsconfig.Files
	authorities string // the CA certificates, as read just before etcd started
}

// Start starts the member. A member with an empty directory or a new address first waits for its peers, at most until
// ctx ends. Start may return before the member has a quorum; Ready signals the quorum.
func Start(ctx context.Context, c Config) (*Server, error) {
	holdVersion()
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	c.grace = cmp.Or(c.grace, restartGrace)
	log := newLogCore(c.Log.With("part", "etcd"))
	if address.Collide(c.ClientAddr, c.PeerAddr) {
		return nil, &address.Error{Source: "--etcd-peer-addr", Addr: c.PeerAddr, Cause: errors.New("--etcd-client-addr has the same port: give each flag its own")}
	}
	// Check the ports first, because etcd's own error names neither the process that holds a port nor the remedy.
	for addr, flag := range map[string]string{c.ClientAddr: "etcd-client-addr", c.PeerAddr: "etcd-peer-addr"} {
		if err := listen.Check(addr, flag); err != nil {
			return nil, err
		}
	}
	place, err := lockDir(c.Dir)
	if err != nil {
		return nil, err
	}
	relocation, err := c.relocate(ctx)
	if err == nil {
		err = c.setOutdatedAside(ctx)
	}
	if err != nil {
		place.Close()
		return nil, err
	}
	authorities, _ := c.TLS.Authorities() // The error is ignored, because etcd reports unreadable files when it starts.
	outdated := make(chan error, 1)
	e, err := c.start(ctx, zap.New(log, zap.WithPanicHook(panicHook{c.outdatedMark(), outdated})))
	if err != nil {
		place.Close()
		return nil, err
	}
	s := &Server{etcd: e, client: v3client.New(e.Server), log: log, place: place, files: c.TLS, authorities: authorities}
	s.ready, s.outdated = make(chan struct{}), outdated
	s.relocation.Store(relocation)
	go s.finishStart(c)
	go s.unstall(c)
	return s, nil
}

// finishStart waits until the etcd member has a quorum, and then does the last steps of its start:
//   - If the member is a learner, it has it promoted.
//   - If --alone has just removed the other members, it writes a marker file so that later starts ignore the flag.
//   - It updates this member's peer URL in etcd's list of members.
func (s *Server) finishStart(c Config) {
	late := time.AfterFunc(quorumExpectedAfter, func() { s.explainSchemes(c) })
	defer late.Stop()
	select {
	case <-s.etcd.Server.ReadyNotify():
		late.Stop()
	case <-s.etcd.Server.StopNotify():
		return
	}
	if s.becomeVoter(c) != nil {
		return
	}
	close(s.ready)
	var err error
	if s.etcd.Config().ForceNewCluster {
		err = s.noteAlone(c.Dir)
	}
	err = errors.Join(err, s.fixPeerURL(c))
	if err != nil && !s.log.quiet.Load() {
		c.Log.Error("the embedded etcd is serving, but its setup is incomplete", "cause", err)
	}
}

// start starts etcd, and repeats a bootstrap that the other members have not followed.
func (c Config) start(ctx context.Context, log *zap.Logger) (*embed.Etcd, error) {
	for {
		if err := c.discardUnused(); err != nil {
			return nil, fmt.Errorf("remove the files of an unfinished start: %w", err)
		}
		conf, err := c.prepare(ctx, log)
		if err != nil {
			return nil, err
		}
		bootstraps := c.isNew() && conf.IsNewCluster()
		e, err := embed.StartEtcd(conf)
		if err != nil {
			return nil, fmt.Errorf("start etcd in %s: %w", c.Dir, err)
		}
		if err := syncFileNames(c.Dir); err != nil {
			closeEmbedded(e)
			return nil, err
		}
		if !bootstraps || len(e.Server.Cluster().Members()) == 1 || awaitFirstLeader(ctx, e) || ctx.Err() != nil {
			return e, nil
		}
		c.Log.Warn("the other placement drivers have not followed this one into a new cluster; asking them again")
		closeEmbedded(e)
	}
}

// prepare returns etcd's whole configuration. For an empty directory, it first finds a cluster to enter.
func (c Config) prepare(ctx context.Context, log *zap.Logger) (*embed.Config, error) {
	conf, err := c.embedded(log)
	if err != nil {
		return nil, err
	}
	members, err := c.members()
	if err != nil {
		return nil, err
	}
	if c.isNew() {
		// Validate the configuration first, so that no member is added that cannot start.
		if err := conf.Validate(); err != nil {
			return nil, fmt.Errorf("start etcd in %s: %w", c.Dir, err)
		}
		found, err := c.enter(ctx, members)
		if err != nil {
			return nil, err
		}
		members, conf.InitialClusterToken = found.members, found.token
		if found.token == "" {
			conf.ClusterState = embed.ClusterStateFlagExisting
		}
	}
	var initial []string
	for _, m := range members {
		initial = append(initial, m.name+"="+c.url(m.addr))
		if m.name == c.Name {
			conf.AdvertisePeerUrls = c.urls(m.addr)
		}
	}
	conf.InitialCluster = strings.Join(initial, ",")
	return conf, nil
}

// embedded returns etcd's configuration, without the list of members.
func (c Config) embedded(log *zap.Logger) (*embed.Config, error) {
	conf := embed.NewConfig()
	var err error
	conf.ForceNewCluster, err = c.dropsOthers()
	if err != nil {
		return nil, err
	}
	conf.Name = c.Name
	conf.Dir = c.Dir
	conf.ListenClientUrls = c.urls(c.ClientAddr)
	conf.AdvertiseClientUrls = c.urls(c.advertised(c.ClientAddr))
	conf.ListenPeerUrls = c.urls(c.PeerAddr)
	conf.AdvertisePeerUrls = c.urls(c.advertised(c.PeerAddr))

	// Let etcd discard old revisions after an hour. The driver needs none that are older, and an hour's worth takes
	// little space.
	conf.AutoCompactionMode = embed.CompactorModePeriodic
	conf.AutoCompactionRetention = "1h"

	// Halve etcd's default election timeout, to speed up failover. The leading driver is often etcd's leader too.
	// When it dies, the drivers' election has to wait for etcd's election. The short timeout is safe because the
	// latency between members is low.
	conf.TickMs, conf.ElectionMs = 100, 500

	// Turn off etcd's own check that a membership change keeps the quorum. The driver does that check itself before
	// it removes a member, and adds only learners.
	//
	// etcd's check is unreliable after a peer's IP address has changed. A slow dial to the old address can fail after
	// the new connection is up, and etcd then counts the working peer as down. etcd would still let a member be
	// removed, but would never accept its replacement.
	conf.StrictReconfigCheck = false

	conf.LogLevel = "warn"
	conf.ZapLoggerBuilder = embed.NewZapLoggerBuilder(log)

	// etcd's JSON gateway would let any page in a browser that reaches this port read and write the cluster's records.
	conf.EnableGRPCGateway = false

	if c.TLS.Enabled() {
		conf.ClientTLSInfo, conf.PeerTLSInfo = c.tls(), c.tls()
	}
	return conf, nil
}

func (c Config) url(addr string) string {
	if c.TLS.Enabled() {
		return "https://" + addr
	}
	return "http://" + addr
}

func (c Config) urls(addr string) []url.URL {
	u, err := url.Parse(c.url(addr))
	if err != nil {
		// If the address cannot be parsed, hand it to etcd anyway. etcd rejects it with an error that names the
		// setting.
		return []url.URL{{Host: addr}}
	}
	return []url.URL{*u}
}

// Ready is closed once the member serves: it has found a quorum, and has a vote.
func (s *Server) Ready() <-chan struct{} { return s.ready }

// HasLeader reports whether etcd has a leader. If etcd loses its quorum, the result turns false within an election
// timeout.
func (s *Server) HasLeader() bool { return s.etcd.Server.Leader() != 0 }

// Members returns the names of all members. For a member that has no name yet, it returns the peer address.
func (s *Server) Members() []string {
	var names []string
	for _, m := range s.etcd.Server.Cluster().Members() {
		names = append(names, nameOf(m))
	}
	return names
}

// Failure waits until the member stops or fails, and returns the cause. The cause is errStopped if etcd gives no
// error, as when the other members have removed this one. Failure returns nil if ctx ends first.
func (s *Server) Failure(ctx context.Context) error {
	select {
	case err, ok := <-s.etcd.Err():
		if !ok { // the channel is closed when the member is closed
			return errStopped
		}
		return err
	case err := <-s.outdated:
		return err
	case <-s.etcd.Server.StopNotify():
		return errStopped
	case <-ctx.Done():
		return nil
	}
}

var errStopped = errors.New("it was told to stop, or the other members removed it: " +
	"to have it back, start it on an empty directory (docs/operations/placement-driver.md)")

// Client returns an in-process client.
func (s *Server) Client() *clientv3.Client { return s.client }

// Close stops the member. All writes that etcd has acknowledged are on disk. Further calls only wait for the first
// call to finish.
func (s *Server) Close(ctx context.Context) error {
	s.log.quiet.Store(true)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		s.close.Do(func() {
			_ = s.client.Close()
			closeEmbedded(s.etcd)
			s.place.Close()
		})
	}()
	select {
	case <-stopped:
		return nil
	case <-ctx.Done():
		return errors.New("etcd did not stop in time; it will recover from its log")
	}
}

// closeEmbedded also works for a member that never found a quorum. etcd's own Close would hang: it waits for servers
// that start only once there is a quorum.
func closeEmbedded(e *embed.Etcd) {
	select {
	case <-e.Server.ReadyNotify():
	default:
		e.Server.HardStop()
	}
	e.Close()
}

// Dial connects to an etcd that runs elsewhere. If the logger is nil, nothing is logged.
func Dial(endpoints []string, files tlsconfig.Files, log *slog.Logger) (*clientv3.Client, error) {
	log = cmp.Or(log, slog.New(slog.DiscardHandler))
	conf := clientv3.Config{
		Endpoints:            endpoints,
		DialTimeout:          dial.Timeout,
		DialKeepAliveTime:    10 * time.Second,
		DialKeepAliveTimeout: 3 * time.Second,
		Logger:               zap.New(newLogCore(log.With("part", "etcd client"))),
	}
	if err := secureClient(&conf, files); err != nil {
		return nil, fmt.Errorf("tls for etcd: %w", err)
	}
	client, err := clientv3.New(conf)
	if err != nil {
		return nil, fmt.Errorf("connect to etcd at %s: %w", strings.Join(endpoints, ","), err)
	}
	return client, nil
}
