package e2e

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/internal/proc"
	"github.com/miruvor/miruvor/tools/internal/rerun"
)

// Without binaries the end-to-end tests do not even begin, because many install or build their clients first.
func TestMain(m *testing.M) {
	flag.Parse()
	if os.Getenv("MIRUVOR_BIN") == "" {
		flag.Set("test.skip", strings.TrimSuffix("^TestEndToEnd|"+flag.Lookup("test.skip").Value.String(), "|"))
	}
	goleak.VerifyTestMain(m)
}

// cluster is a placement driver, stores and a router, each a process.
type cluster struct {
	t      *testing.T
	pd     *process
	stores []*process
	router *process
}

// process is a daemon that can be restarted with the same command.
type process struct {
	t       *testing.T
	spec    proc.Spec
	addr    string // of gRPC
	redis   string // of the Redis protocol, for a router
	metrics string
	http    string      // of a router only
	child   *proc.Child // the latest run; nil before the first start

	dataDir, logDir string // logDir of a store only: its Raft log
}

// built returns the path of a built binary, and skips the test unless make
// e2e says where they are.
func built(t *testing.T, name string) string {
	t.Helper()
	dir := os.Getenv("MIRUVOR_BIN")
	if dir == "" {
		t.Skip("needs the built binaries: make e2e")
	}
	return filepath.Join(dir, name)
}

// skipIfShort leaves a test to make e2e. CI runs make e2e-short, which has no time for it.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("too long for -short: make e2e runs it")
	}
}

// startCluster starts a cluster and waits until it is healthy.
func startCluster(t *testing.T, stores, shards int, storeFlags ...string) *cluster {
	t.Helper()
	c := planCluster(t, stores, shards, storeFlags...)
	c.begin()
	return c
}

// startFastCluster is startCluster in the fast mode. A shard that has lost its logs there cannot recover without its last leader.
func startFastCluster(t *testing.T, stores, shards int, storeFlags ...string) *cluster {
	t.Helper()
	c := planCluster(t, stores, shards, storeFlags...)
	c.pd.spec.Args = append(c.pd.spec.Args, "--wal-sync=interval")
	c.begin()
	return c
}

// begin starts what was planned.
func (c *cluster) begin() {
	c.t.Helper()
	c.startAll()
	c.awaitHealthy()
}

func (c *cluster) startAll() {
	c.t.Helper()
	c.pd.start()
	for i, s := range c.stores {
		s.start()
		// One at a time, so that store IDs follow the order of c.stores.
		eventuallyReady(c.t, time.Minute, s.spec.Name+" to register", func() error { return c.registered(i + 1) })
	}
	c.router.start()
}

// planCluster configures a cluster without starting it.
func planCluster(t *testing.T, stores, shards int, storeFlags ...string) *cluster {
	t.Helper()
	dir, memory := t.TempDir(), tmpfsDir(t)
	c := &cluster{t: t}
	c.pd = newDriver(t, "placement driver", launch.Daemon{DataDir: filepath.Join(dir, "pd"), InitialStores: stores, Shards: shards})
	for n := 1; n <= stores; n++ {
		name := fmt.Sprintf("store-%d", n)
		s := newStore(t, fmt.Sprintf("store %d", n), filepath.Join(dir, name), filepath.Join(memory, name), c.pd.addr, storeFlags...)
		c.stores = append(c.stores, s)
	}
	c.router = newRouter(t, filepath.Join(dir, "router"), c.pd.addr)
	return c
}

func planner(t *testing.T) *launch.Planner { return &launch.Planner{BinDir: built(t, "")} }

// newDaemon returns the process of a planned daemon. It logs to the file dir.log.
func newDaemon(t *testing.T, name, dir string, d launch.Daemon, flags ...string) *process {
	if strings.HasSuffix(d.MetricsAddr, ":") { // the last address that the planner chooses
		t.Fatalf("no port is free for %s", name)
	}
	return &process{
		t: t, spec: d.Spec(name, dir+".log", flags...),
		addr: d.Addr, redis: d.RedisAddr, http: d.HTTPAddr, metrics: d.MetricsAddr, dataDir: d.DataDir, logDir: d.RaftLogDir,
	}
}

func newDriver(t *testing.T, name string, d launch.Daemon, flags ...string) *process {
	return newDaemon(t, name, d.DataDir, planner(t).Driver(d), flags...)
}

// newDrivers plans n placement drivers of one cluster, named pd-1 and so on.
func newDrivers(t *testing.T, dir string, n, shards int) (drivers []*process) {
	var dirs []string
	for i := range n {
		dirs = append(dirs, fmt.Sprint(dir, "/pd-", i+1))
	}
	for _, d := range planner(t).Drivers(launch.Daemon{Shards: shards}, dirs...) {
		drivers = append(drivers, newDaemon(t, filepath.Base(d.DataDir), d.DataDir, d))
	}
	return drivers
}

func newStore(t *testing.T, name, dataDir, logDir, pd string, flags ...string) *process {
	return newDaemon(t, name, dataDir, planner(t).Store(launch.Daemon{DataDir: dataDir, RaftLogDir: logDir, PD: pd}), flags...)
}

func newRouter(t *testing.T, dir, pd string) *process {
	return newDaemon(t, "router", dir, planner(t).Router(launch.Daemon{PD: pd}), "--redis-allow-flush")
}

// logBesideData makes a store use the default log directory for raft.log=disk.
func (p *process) logBesideData() {
	p.t.Helper()
	var fs unix.Statfs_t
	if err := unix.Statfs(filepath.Dir(p.dataDir), &fs); err != nil {
		p.t.Fatal(err)
	}
	if fs.Type == unix.TMPFS_MAGIC {
		p.t.Skipf("needs a disk, and %s is in memory: set TMPDIR", p.dataDir)
	}
	p.logDir = filepath.Join(p.dataDir, "raft")
	p.replaceFlag("--raft-log-dir", "")
}

func (c *cluster) all() []*process {
	return append([]*process{c.pd, c.router}, c.stores...)
}

// start starts the process. It is killed when the test ends.
func (p *process) start() {
	p.t.Helper()
	child, err := proc.Start(p.spec)
	if err != nil {
		p.t.Fatal(err)
	}
	if p.child == nil { // the cleanup needs a child, so a failed start must not register it
		p.t.Cleanup(p.cleanup)
	}
	p.child = child
}

// cleanup kills the process and prints its log if the test failed. If the process has crashed, that
// is an error of its own, so that CI does not take the failure for a timeout.
func (p *process) cleanup() {
	if p.t.Failed() {
		how, ended := p.child.Ended()
		stoppedByTest := how == "exit status 0" || how == "signal: killed" || how == "exit status 130" // miruload after a signal
		if ended && !stoppedByTest {
			p.t.Errorf("%s ended with %s", p.spec.Name, how)
		}
		fmt.Fprintf(p.t.Output(), "%s: ended %v %s; its last lines:\n%s\n", p.spec.Name, ended, how, proc.Tail(p.spec.Log, 12))
	}
	p.kill()
}

// kill sends SIGKILL unless the process has exited.
func (p *process) kill() {
	_ = p.child.Signal(syscall.SIGKILL)
	<-p.child.Done()
}

// killAll kills processes as simultaneously as possible.
func killAll(processes ...*process) {
	for _, p := range processes {
		_ = p.child.Signal(syscall.SIGKILL)
	}
	for _, p := range processes {
		<-p.child.Done()
	}
}

// stop stops the process gracefully within 5 s and returns its exit status.
func (p *process) stop() string {
	p.t.Helper()
	begin := time.Now()
	if killed := proc.Stop(context.Background(), 5*time.Second, p.child.Running()); len(killed) > 0 {
		p.t.Errorf("%s did not end within 5 s of SIGTERM", p.spec.Name)
	}
	how, _ := p.child.Ended()
	p.t.Logf("%s ended in %v: %s", p.spec.Name, time.Since(begin).Round(time.Millisecond), how)
	return how
}

// refuses starts a process that must exit with code 1, and returns its last log line.
func (p *process) refuses(within time.Duration) string {
	p.t.Helper()
	p.start()
	select {
	case <-p.child.Done():
	case <-time.After(within):
		p.t.Fatalf("%s goes on, and was to refuse; its last lines:\n%s", p.spec.Name, proc.Tail(p.spec.Log, 8))
	}
	if how, _ := p.child.Ended(); how != "exit status 1" {
		p.t.Errorf("%s ended with %s; its last lines:\n%s", p.spec.Name, how, proc.Tail(p.spec.Log, 8))
	}
	said := proc.Tail(p.spec.Log, 1)
	p.t.Logf("%s says: %s", p.spec.Name, said)
	return said
}

// eventually waits until holds returns nil.
func eventually(t *testing.T, within time.Duration, what string, holds func() error) {
	t.Helper()
	if err := launch.Await(context.Background(), within, func(context.Context) error { return holds() }); err != nil {
		t.Fatalf("waited in vain for %s: %v", what, err)
	}
}

// eventuallyReady is eventually for the state of processes, never for data. After its timeout CI may
// run the test again.
func eventuallyReady(t *testing.T, within time.Duration, what string, holds func() error) {
	t.Helper()
	if err := launch.Await(context.Background(), within, func(context.Context) error { return holds() }); err != nil {
		rerun.Fatalf(t, "waited in vain for %s: %v", what, err)
	}
}

// tmpfsDir makes a directory in memory that outlives processes, not the test.
func tmpfsDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "miruvor-e2e-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func freeAddrs(t *testing.T, n int) (addrs []string) {
	for _, port := range freePorts(t, n) {
		addrs = append(addrs, fmt.Sprint("127.0.0.1:", port))
	}
	return addrs
}

func freePorts(t *testing.T, n int) []int {
	t.Helper()
	ports, err := listen.FreePorts(n)
	if err != nil {
		t.Fatal(err)
	}
	return ports
}
