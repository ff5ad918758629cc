package cluster

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/miruvor/miruvor/tools/internal/delay"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// Layout describes a cluster of Miruvor with one placement driver.
type Layout struct {
	Stores, Routers, Shards int
	// BinDir, if set, has the binaries of another release, which run in place of the given ones.
	BinDir string
	// WALSync is the value of wal.sync. Empty means the default.
	WALSync string
	// LogOnDisk selects raft.log=disk.
	LogOnDisk bool
	// Namespace, if set, names a namespace that is created during the cluster's start.
	Namespace string
	// Etcd makes the routers serve an empty etcd.
	Etcd bool
	// HTTP opens the routers' HTTP ports.
	HTTP bool
	// Combined, if true, puts the first router inside the first store's process. It works only if that store runs on
	// the local machine.
	Combined bool
	// TLS enables mutual TLS on every connection. Delays adds artificial network and disk latencies. Both work only
	// if the daemons run on this machine.
	TLS    bool
	Delays Delays
	// Flags are extra flags for all daemons. The other three fields are extra flags for one kind of daemon each. All
	// of them override the defaults.
	Flags, PDFlags, StoreFlags, RouterFlags []string
	// SSH names the remote machines. If it names no machine, all daemons run on this machine's loopback interface.
	SSH SSH
}

// Remote reports whether the daemons run on other machines.
func (l Layout) Remote() bool { return len(l.SSH.Hosts) > 0 }

// memoryFlag returns the --memory flag for a kind of daemon. A local daemon gets as much memory as in a playground,
// and a remote daemon gets a percentage of its machine's memory.
func (l Layout) memoryFlag(kind string) string {
	if l.Remote() {
		return "--memory=" + map[string]string{"pd": "10%", "kvnode": "50%", "router": "20%"}[kind]
	}
	return "--memory=" + map[string]string{"pd": "640MiB", "kvnode": "1GiB", "router": "768MiB"}[kind]
}

// Daemons starts a Miruvor cluster without using `miructl playground`. That allows several machines, several separate
// routers, and custom placement driver flags. Daemons waits for the shards' leaders to spread evenly over the stores.
// Automatic splits are off.
func Daemons(ctx context.Context, binDir string, l Layout, warnings io.Writer) (*Cluster, error) {
	c, err := start("daemons", peerGrace)
	if err != nil {
		return nil, err
	}
	s := &starter{Layout: l, cluster: c, binDir: cmp.Or(l.BinDir, binDir), warnings: warnings}
	if l.Remote() {
		s.planner.NextPort = l.SSH.PortBase
	}
	if err := s.run(ctx); err != nil {
		c.Stop()
		return nil, fmt.Errorf("start Miruvor: %w", err)
	}
	return c, nil
}

// starter starts the placement driver, stores and routers of one cluster, for the function Daemons.
type starter struct {
	Layout
	cluster  *Cluster
	binDir   string
	warnings io.Writer
	planner  launch.Planner
}

const thisMachine = "this machine"

func (s *starter) run(ctx context.Context) error {
	c := s.cluster
	if s.TLS {
		if err := c.issueCertificate(); err != nil {
			return err
		}
	}
	if err := s.startDriver(ctx); err != nil {
		return err
	}
	for n := range s.Stores {
		if err := s.startStore(ctx, n); err != nil {
			return err
		}
	}
	if err := s.awaitLeaders(ctx); err != nil {
		return err
	}
	if s.Namespace != "" {
		if err := c.CreateNamespace(ctx, s.Namespace); err != nil {
			return err
		}
	}
	if err := s.startRouters(ctx); err != nil {
		return err
	}
	if s.Etcd {
		if err := s.createEtcd(ctx); err != nil {
			return err
		}
	}
	return c.Set(ctx, "split.auto", "off")
}

const etcdNamespace = "etcd"

func (s *starter) createEtcd(ctx context.Context) error {
	c := s.cluster
	err := c.await(ctx, func(ctx context.Context) error {
		_, err := c.Miructl(ctx, s.binDir, "namespace", "create", etcdNamespace, "--etcd")
		return err
	})
	if err == nil { // A study pays for a quota, as a user does by default, but must not reach it.
		_, err = c.Miructl(ctx, s.binDir, "quota", "set", "--namespace", etcdNamespace, "--storage=1024GiB")
	}
	return err
}

func (s *starter) startDriver(ctx context.Context) error {
	h, err := s.placeOn(ctx, s.storeHost(0))
	if err != nil {
		return err
	}
	driver := s.planner.Driver(launch.Daemon{DataDir: "pd", InitialStores: s.Stores, Shards: s.Shards, WALSync: s.WALSync})
	if s.LogOnDisk {
		driver.RaftLog = "disk"
	}
	if err := s.checkUnused(ctx, driver.Addr); err != nil {
		return err
	}
	s.cluster.pds = []string{driver.Addr}
	return s.start(h, "pd", "pd", nil, slices.Concat(driver.Args(), s.commonFlags("pd"), s.PDFlags))
}

func storeName(store int) string { return fmt.Sprint("store-", store+1) }

func (s *starter) startStore(ctx context.Context, n int) error {
	h, err := s.placeOn(ctx, s.storeHost(n))
	if err != nil {
		return err
	}
	name := storeName(n)
	store := s.planner.Store(launch.Daemon{DataDir: name, PD: s.cluster.pds[0]})
	s.cluster.StoreMetrics = append(s.cluster.StoreMetrics, store.MetricsAddr)
	if !s.LogOnDisk {
		store.RaftLogDir = h.raftLogs + "/" + name
	}
	if s.Delays.RoundTrip > 0 {
		if store.AdvertiseAddr, err = s.cluster.behindProxy(store.Addr, s.Delays.RoundTrip); err != nil {
			return err
		}
	}
	var wrapper []string
	if s.Delays.Sync > 0 {
		wrapper = delay.SyncCommand(s.Delays.Sync, s.cluster.syncLog(name))
	}
	flags := s.commonFlags("kvnode")
	if s.Combined && n == 0 {
		if err := s.embedRouter(&flags); err != nil {
			return err
		}
		flags = append(flags, combinedMemory)
	}
	return s.start(h, "kvnode", name, wrapper, slices.Concat(store.Args(), flags, s.StoreFlags))
}

func (s *starter) storeHost(store int) string {
	if s.Remote() {
		return s.SSH.Hosts[store]
	}
	return thisMachine
}

// placeOn makes the planner choose addresses of the given machine.
func (s *starter) placeOn(ctx context.Context, machine string) (*host, error) {
	h, err := s.host(ctx, machine)
	if err == nil {
		s.planner.Host = h.ip
	}
	return h, err
}

func (s *starter) commonFlags(kind string) []string {
	return slices.Concat([]string{"--insecure", s.memoryFlag(kind)}, s.cluster.tlsFlags(), s.Flags)
}

// start runs a daemon, and counts it as one of the cluster's processes.
func (s *starter) start(h *host, kind, name string, wrapper, args []string) error {
	if s.planner.Err != nil {
		return s.planner.Err
	}
	p, err := h.start(kind, name, wrapper, args)
	if err != nil {
		return err
	}
	s.cluster.Processes = append(s.cluster.Processes, p)
	return nil
}

// miruload controls each machine through one long-running sh process. The method "host" returns that shell for the
// named machine, and starts it on first use.
func (s *starter) host(ctx context.Context, name string) (*host, error) {
	c := s.cluster
	if i := slices.IndexFunc(c.hosts, func(h *host) bool { return h.name == name }); i >= 0 {
		return c.hosts[i], nil
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	shell := proc.Spec{Name: name, Path: "/bin/sh", Log: filepath.Join(c.dir, fmt.Sprintf("shell-%d.log", len(c.hosts)))}
	if s.Remote() {
		shell.Path, shell.Args = "ssh", s.SSH.args(name)
	}
	h, err := openHost(name, shell, s.warnings)
	if err != nil {
		return nil, err
	}
	c.hosts = append(c.hosts, h)
	if !s.Remote() {
		h.ip = "127.0.0.1"
		return h, h.prepare(ctx, s.binDir, os.TempDir())
	}
	description, err := s.SSH.prepare(ctx, h)
	c.Machines = append(c.Machines, description)
	return h, err
}

// balanceTimeout is how long miruload waits for the shard leaders to spread evenly over the stores. Without a limit
// the wait could be endless, because the cluster gives no leaders to a store that seems slow.
const balanceTimeout = 20 * time.Second

// awaitLeaders waits until every shard has a leader. It then waits until all stores lead the same number of shards,
// give or take one. If the leaders stay uneven, awaitLeaders prints a warning and succeeds anyway.
func (s *starter) awaitLeaders(ctx context.Context) error {
	c := s.cluster
	if err := c.await(ctx, func(ctx context.Context) error { return listening(ctx, c.pds[0]) }); err != nil {
		return err
	}
	if err := c.await(ctx, func(ctx context.Context) error { return s.checkLeaders(ctx, s.Shards) }); err != nil {
		return err
	}
	if err := c.Await(ctx, balanceTimeout, func(ctx context.Context) error { return s.checkLeaders(ctx, 1) }); err != nil && ctx.Err() == nil {
		fmt.Fprintf(s.warnings, "warning: the leaders are uneven, which lowers the rates: %v\n", err)
	}
	return ctx.Err()
}

// checkLeaders fails if a shard has no leader, or if the leaders are spread unevenly. A store may lead at most maxGap
// more shards than any other.
func (s *starter) checkLeaders(ctx context.Context, maxGap int) error {
	pd, err := s.cluster.OpenPD()
	if err != nil {
		return err
	}
	defer pd.Close()
	list, err := pd.ListStores(ctx)
	if err != nil {
		return err
	}
	var leaders []int
	all := 0
	for _, store := range list.Stores {
		leaders = append(leaders, int(store.Leaders))
		all += int(store.Leaders)
	}
	if all < s.Shards || slices.Max(leaders)-slices.Min(leaders) > maxGap {
		return fmt.Errorf("the stores lead %v of %d shards", leaders, s.Shards)
	}
	return nil
}

func (s *starter) startRouters(ctx context.Context) error {
	c := s.cluster
	var grpc, redis, etcd, http []string
	for n := range s.Routers {
		router, err := s.startRouter(ctx, n)
		if err != nil {
			return err
		}
		if err := c.awaitRouter(ctx, router); err != nil {
			return err
		}
		grpc, redis, etcd = append(grpc, router.GRPC), append(redis, router.Redis), append(etcd, router.Etcd)
		http, c.RouterMetrics = append(http, router.HTTP), append(c.RouterMetrics, router.Metrics)
	}
	c.endpoints = func(target string) []string {
		return map[string][]string{"miruvor": grpc, "miruvor-unary": grpc, "miruvor-redis": redis, "miruvor-http": http, "etcd": etcd}[target]
	}
	return nil
}

func (s *starter) startRouter(ctx context.Context, n int) (Router, error) {
	if s.Combined && n == 0 {
		return s.cluster.combined, nil
	}
	machine := thisMachine
	if s.Remote() {
		machine = s.SSH.routerHost(n)
	}
	h, err := s.placeOn(ctx, machine)
	if err != nil {
		return Router{}, err
	}
	d, r := s.cluster.planRouter(&s.planner)
	if s.Etcd {
		r.Etcd = s.planner.NewAddr()
		d.EtcdAddr, d.EtcdNamespace = r.Etcd, etcdNamespace
	}
	if s.HTTP {
		r.HTTP = s.planner.NewAddr()
		d.HTTPAddr = r.HTTP
	}
	if err := s.checkUnused(ctx, r.GRPC, r.Redis); err != nil {
		return Router{}, err
	}
	args := slices.Concat(d.Args(), s.commonFlags("router"), s.RouterFlags)
	return r, s.start(h, "router", fmt.Sprint("router-", n+1), nil, args)
}
