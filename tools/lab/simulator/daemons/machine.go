package daemons

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/kvnode"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/pd"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/tools/internal/pairs"
)

const (
	// troubleInterval is the polling interval of a call that waits for an injected fault to end.
	troubleInterval = 200 * time.Millisecond
	// stopTimeout is short, because even a killed daemon goes through its normal shutdown.
	stopTimeout = 400 * time.Millisecond
)

// machine is a simulated machine that runs one daemon. It implements pairs.Machine and pairs.Simulated.
type machine struct {
	site        *Site
	host        string
	dir         string
	driverAddrs []string
	etcd        *etcd // only on a driver
	newDaemon   func(life context.Context, discardLog bool) (daemon, error)
	log         *slog.Logger
	layout      layout
	labels      map[string]string
	packets     packets

	boots           int
	kill, terminate context.CancelFunc

	running     atomic.Bool
	clockOffset atomic.Int64
	troubles    [pairs.Troubles]atomic.Int32
	suspension  stopwatch
}

// layout describes the cluster that a machine belongs to.
type layout struct {
	stores, shards int
	// A cluster has at least one router and one placement driver, and a store at least one worker.
	routers, drivers, workers int
	// The stores and the routers take turns among the zones. With none, they have no labels.
	zones   int
	raftLog string
	// importTakes, if set, replaces the constant of that name.
	importTakes time.Duration
	// These are the addresses of this machine's router.
	redisAddr, httpAddr, etcdAddr string
}

type daemon interface{ Run(context.Context) error }

func (m *machine) Addr() string { return m.host + ":1" }

func (m *machine) EtcdAddr() string { return m.layout.etcdAddr }

func (m *machine) Running() bool { return m.running.Load() }

// Start runs the simulated machine's daemon in goroutines. Goroutines cannot be killed, so a kill
// is simulated by cancelling the daemon's context, "life". The daemon then shuts down normally. But its connections,
// engine and etcd client fail from that moment on, so it can no longer send or store anything through them.
func (m *machine) Start(discardLog bool) error {
	life, kill := context.WithCancel(context.Background())
	ctx, terminate := context.WithCancel(life)
	m.kill, m.terminate = kill, terminate
	d, err := m.newDaemon(life, discardLog)
	if err != nil {
		return err
	}
	m.running.Store(true)
	go func() {
		err := d.Run(ctx)
		m.log.Info("the process has ended", "killed", life.Err() != nil, "cause", err)
		kill()
		m.running.Store(false)
	}()
	return nil
}

func (m *machine) newDriver(life context.Context, _ bool) (daemon, error) {
	disk, err := m.site.etcds.open(m.dir)
	if err == nil {
		err = disk.startOn(life, m)
	}
	if err != nil {
		return nil, err
	}
	network := m.site.network.attach(life, m)
	return pd.New(pd.Config{
		Name: filepath.Base(m.dir), DataDir: m.dir, Addr: m.Addr(), InitialStores: m.layout.stores, Shards: m.layout.shards, RaftLog: m.layout.raftLog, Log: m.log,
		Listen: network.listen, Dial: network.dial, Etcd: m.etcd.connect(life, m, disk),
	})
}

func (m *machine) IsLeftOut() bool { return m.etcd.leavesOut(m) }

func (m *machine) newRouter(life context.Context, _ bool) (daemon, error) {
	network := m.site.network.attach(life, m)
	return router.New(router.Config{
		Addr: m.Addr(), MetricsAddr: m.host + ":2", RedisAddr: m.layout.redisAddr, HTTPAddr: cmp.Or(m.layout.httpAddr, router.Off),
		PD: m.driverAddrs, Labels: m.labels, Log: m.log, StopTimeout: stopTimeout, Listen: network.listen, Dial: network.dial,
		EtcdAddr: m.layout.etcdAddr,
	})
}

func (m *machine) newStore(life context.Context, discardLog bool) (daemon, error) {
	network := m.site.network.attach(life, m)
	config := kvnode.Config{
		DataDir: m.dir, RaftLogDir: m.logDir(), Addr: m.Addr(), MetricsAddr: m.host + ":2", PDs: m.driverAddrs, Labels: m.labels, Log: m.log,
		RetainBytes: kvnode.WorkerLogBytes, RecencyBytes: 1 << 10, Workers: max(1, m.layout.workers), Readers: 2, NoReadBoost: true,
		StopTimeout: stopTimeout, Listen: network.listen, Dial: network.dial, Now: m.now, Suspended: m.suspension.total,
		OSBoot: fmt.Sprint(m.host, "-", m.boots),
		OpenEngine: func(dir string, _ prometheus.Registerer) (engine.Engine, error) {
			d, err := m.site.databases.open(dir)
			if err != nil {
				return nil, err
			}
			return d.open(life, m)
		},
	}
	if discardLog {
		config.CopiedRaftLog = segment.DiscardCopies
	}
	return kvnode.New(config)
}

func (m *machine) logDir() string { return m.dir + "-memory" }

func (m *machine) now() time.Time { return time.Now().Add(time.Duration(m.clockOffset.Load())) }

func (m *machine) SetClock(offset time.Duration) error {
	m.clockOffset.Store(int64(offset))
	return nil
}

func (m *machine) Kill() {
	if m.Running() {
		m.kill()
	}
}

func (m *machine) Terminate() {
	if m.Running() {
		m.terminate()
	}
}

func (m *machine) Reboot() error {
	m.boots++
	return errors.Join(os.RemoveAll(m.logDir()), m.withDatabase((*database).losePower))
}

func (m *machine) Snapshot(to string) error {
	synctest.Wait()
	return errors.Join(os.CopyFS(to, os.DirFS(m.dir)), m.site.databases.freeze(to), m.site.etcds.freeze(to))
}

func (m *machine) DamageCopies() error { return m.withDatabase((*database).damageSpaces) }

func (m *machine) DamageDatabase() error { return m.withDatabase((*database).makeUnusable) }

// withDatabase passes the machine's database to the callback. It does nothing if the volume is empty.
func (m *machine) withDatabase(do func(*database) error) error {
	synctest.Wait()
	return m.site.databases.walk(filepath.Join(m.dir, "db"), func(_ string, d *database) error { return do(d) })
}

func (m *machine) Begin(t pairs.Trouble) (end func()) {
	add := func(n int32) {
		m.troubles[t].Add(n)
		m.suspension.set(m.has(pairs.Suspended))
	}
	add(1)
	return func() { add(-1) }
}

func (m *machine) has(t pairs.Trouble) bool { return m.troubles[t].Load() > 0 }

// stopwatch adds up the time for which it runs. It is safe for concurrent use.
type stopwatch struct {
	mu      sync.Mutex
	running bool
	since   time.Time
	before  time.Duration
}

func (s *stopwatch) set(running bool) {
	total := s.total()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running, s.since, s.before = running, time.Now(), total
}

func (s *stopwatch) total() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running {
		return s.before + time.Since(s.since)
	}
	return s.before
}

// pause waits for d, unless ctx ends first.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err()
}
