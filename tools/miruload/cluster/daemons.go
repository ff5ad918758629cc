package cluster

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/tools/internal/delay"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// Layout describes a cluster of Miruvor with one placement driver.
type Layout struct {
	Stores, Routers, Shards int
	// WALSync is the value of wal.sync. Empty means the default.
	WALSync string
	// LogOnDisk selects raft.log=disk.
	LogOnDisk bool
	// TLS encrypts every connection, with certificates on both sides. Like Delays, it is for local daemons.
	TLS    bool
	Delays Delays
	// Flags are for all daemons, and the others for one kind. They override the defaults.
	Flags, PDFlags, StoreFlags, RouterFlags []string
	// SSH names the machines. Without any, all runs on loopback.
	SSH SSH
}

// Remote reports whether the daemons run on other machines.
func (l Layout) Remote() bool { return len(l.SSH.Hosts) > 0 }

// memoryFlag gives local daemons what they have in a playground.
func (l Layout) memoryFlag(kind string) string {
	if l.Remote() {
		return "--memory=" + map[string]string{"pd": "10%", "kvnode": "50%", "router": "20%"}[kind]
	}
	return "--memory=" + map[string]string{"pd": "640MiB", "kvnode": "1GiB", "router": "768MiB"}[kind]
}

// Daemons starts Miruvor without a playground, which has one machine, one router and no flags for the
// placement driver. It waits for the leaders to be spread evenly. Automatic splits are off.
func Daemons(ctx context.Context, binDir string, l Layout, warnings io.Writer) (*Cluster, error) {
	c, err := start("daemons", peerGrace)
	if err != nil {
		return nil, err
	}
	s := &starter{Layout: l, cluster: c, binDir: binDir, warnings: warnings}
	if err := s.run(ctx); err != nil {
		c.Stop()
		return nil, fmt.Errorf("start Miruvor: %w", err)
	}
	return c, nil
}

// starter is one call of Daemons.
type starter struct {
	Layout
	cluster  *Cluster
	binDir   string
	warnings io.Writer
	ports    int // used so far
}

// role is how one daemon starts.
type role struct {
	kind, name, host string
	listeners        []string // flags that take an address
	flags            func(h *host) []string
}

const thisMachine = "this machine"

func (s *starter) run(ctx context.Context) error {
	c := s.cluster
	if s.TLS {
		if err := c.issueCertificate(); err != nil {
			return err
		}
	}
	pd, err := s.start(ctx, role{"pd", "pd", s.storeHost(0), []string{"addr", "etcd-client-addr", "etcd-peer-addr"}, s.pdFlags})
	if err != nil {
		return err
	}
	c.pds = pd[:1]
	for n := range s.Stores {
		name := storeName(n)
		if _, err := s.start(ctx, role{"kvnode", name, s.storeHost(n), []string{"addr"}, func(h *host) []string {
			return s.storeFlags(h, name)
		}}); err != nil {
			return err
		}
	}
	if err := s.awaitLeaders(ctx); err != nil {
		return err
	}
	if err := s.startRouters(ctx); err != nil {
		return err
	}
	return c.Set(ctx, "split.auto", "off")
}

func (s *starter) pdFlags(*host) []string {
	flags := []string{"--data-dir=pd", fmt.Sprint("--initial-stores=", s.Stores), fmt.Sprint("--shards=", s.Shards)}
	if s.WALSync != "" {
		flags = append(flags, "--wal-sync="+s.WALSync)
	}
	if s.LogOnDisk {
		flags = append(flags, "--raft-log=disk")
	}
	return append(flags, s.PDFlags...)
}

func storeName(store int) string { return fmt.Sprint("store-", store+1) }

func (s *starter) storeFlags(h *host, name string) []string {
	flags := []string{"--pd=" + s.cluster.pds[0], "--data-dir=" + name}
	if !s.LogOnDisk {
		flags = append(flags, "--raft-log-dir="+h.raftLogs+"/"+name)
	}
	return append(flags, s.StoreFlags...)
}

func (s *starter) storeHost(store int) string {
	if s.Remote() {
		return s.SSH.Hosts[store]
	}
	return thisMachine
}

// start returns the addresses of the role's listeners.
func (s *starter) start(ctx context.Context, r role) (addrs []string, _ error) {
	h, err := s.host(ctx, r.host)
	if err != nil {
		return nil, err
	}
	ports, err := s.takePorts(len(r.listeners) + 1)
	if err != nil {
		return nil, err
	}
	args := []string{"--insecure", s.memoryFlag(r.kind), fmt.Sprint("--metrics-addr=127.0.0.1:", ports[len(r.listeners)])}
	for i, flag := range r.listeners {
		addrs = append(addrs, net.JoinHostPort(h.ip, strconv.Itoa(ports[i])))
		args = append(args, "--"+flag+"="+addrs[i])
	}
	if r.kind == "kvnode" && s.Delays.RoundTrip > 0 {
		proxy, err := s.cluster.behindProxy(addrs[0], s.Delays.RoundTrip)
		if err != nil {
			return nil, err
		}
		args = append(args, "--advertise-addr="+proxy)
	}
	var wrapper []string
	if r.kind == "kvnode" && s.Delays.Sync > 0 {
		wrapper = delay.SyncCommand(s.Delays.Sync, s.cluster.syncLog(r.name))
	}
	p, err := h.start(r.kind, r.name, wrapper, slices.Concat(args, s.cluster.tlsFlags(), s.Flags, r.flags(h)))
	if err != nil {
		return nil, err
	}
	s.cluster.Processes = append(s.cluster.Processes, p)
	return addrs, nil
}

// host returns the shell of a machine, which the first call opens.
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

func (s *starter) takePorts(n int) (ports []int, _ error) {
	if !s.Remote() {
		return listen.FreePorts(n)
	}
	for range n {
		ports = append(ports, s.SSH.PortBase+s.ports)
		s.ports++
	}
	return ports, nil
}

// balanceTimeout bounds the wait for even leaders. A store that seems slow gets none.
const balanceTimeout = 20 * time.Second

// awaitLeaders waits until all shards have leaders, and then until no store has two more than another.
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

// checkLeaders fails if a shard has no leader, or if two stores differ by more leaders than maxGap.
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
	var grpc, redis []string
	for n := range s.Routers {
		machine := thisMachine
		if s.Remote() {
			machine = s.SSH.routerHost(n)
		}
		addrs, err := s.start(ctx, role{"router", fmt.Sprint("router-", n+1), machine, []string{"addr", "redis-addr"}, func(*host) []string {
			return append([]string{"--pd=" + c.pds[0], "--http-addr=off"}, s.RouterFlags...)
		}})
		if err != nil {
			return err
		}
		if err := c.awaitRouter(ctx, Router{Redis: addrs[1]}); err != nil {
			return err
		}
		grpc, redis = append(grpc, addrs[0]), append(redis, addrs[1])
	}
	c.endpoints = func(target string) []string {
		return map[string][]string{"miruvor": grpc, "miruvor-unary": grpc, "miruvor-redis": redis}[target]
	}
	return nil
}
