package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/internal/proc"
	"github.com/miruvor/miruvor/tools/miruchaos/disk"
	"github.com/miruvor/miruvor/tools/miruchaos/firewall"
	"github.com/miruvor/miruvor/tools/miruchaos/protocols"
)

// start runs a cluster in a temporary directory and waits until it serves.
func start(ctx context.Context, config Config) (*cluster, error) {
	dir, err := os.MkdirTemp("", "miruchaos-")
	if err != nil {
		return nil, err
	}
	c := &cluster{config: config, dir: dir, localReads: map[int]int{}}
	if err := c.plan(); err != nil {
		return nil, errors.Join(err, os.Remove(dir))
	}
	if err := c.startProcesses(ctx); err != nil {
		c.stop()
		return nil, fmt.Errorf("start a cluster: %w", err)
	}
	return c, nil
}

// plan chooses the addresses, directories and flags of all processes.
func (c *cluster) plan() error {
	addrs, err := launch.FreeAddrs(4)
	if err != nil {
		return err
	}
	c.pd = c.process("placement driver", launch.DriverBinary, addrs[0], addrs[1])
	driver := launch.Driver{
		DataDir: c.pd.dataDir, Addr: c.pd.addr, MetricsAddr: c.pd.metricsAddr, EtcdClientAddr: addrs[2], EtcdPeerAddr: addrs[3],
		InitialStores: c.config.Stores, Shards: c.config.Shards, RaftLog: c.config.RaftLog, WALSync: c.config.WALSync,
	}
	c.pd.flags(driver.Args()...)
	if c.config.Combined {
		c.pd.flags("--reads-lease")
	}
	for range c.config.Stores {
		if _, err := c.planStore(); err != nil {
			return err
		}
	}
	for n := range c.config.routers() {
		router, args, err := c.planRouter(n)
		if err != nil {
			return err
		}
		p := c.process(fmt.Sprint("router ", n+1), launch.RouterBinary, router.Addr, router.MetricsAddr)
		p.entry = entryOf(router)
		p.flags(args...)
		c.routers = append(c.routers, p)
	}
	c.router = c.routers[0]
	return nil
}

func (c *cluster) planRouter(n int) (router launch.Router, args []string, err error) {
	addrs, err := launch.FreeAddrs(4)
	if err != nil {
		return router, nil, err
	}
	router = launch.Router{Addr: addrs[0], MetricsAddr: addrs[1], RedisAddr: addrs[2], HTTPAddr: addrs[3], PD: c.pd.addr}
	args = router.Args()
	if c.config.Pipelines {
		args = append(args, pipelineRouterFlags[n%len(pipelineRouterFlags)])
	}
	if c.config.InNamespace {
		args = append(args, "--redis-namespace="+queueNamespace)
	}
	return router, args, nil
}

func entryOf(r launch.Router) protocols.Addrs {
	return protocols.Addrs{GRPC: r.Addr, Redis: r.RedisAddr, HTTP: r.HTTPAddr}
}

// planStore adds a store that has yet to be started.
func (c *cluster) planStore() (*process, error) {
	addrs, err := launch.FreeAddrs(3)
	if err != nil {
		return nil, err
	}
	id := uint64(len(c.stores) + 1)
	p := c.process(fmt.Sprint("store ", id), launch.StoreBinary, addrs[0], addrs[1])
	p.storeID = id
	if c.config.plainData {
		p.dataDir = p.home + "-data"
	}
	if c.config.has(ofLinks) {
		p.firewallAddr = addrs[2]
	}
	if c.config.has(ofClocks) {
		p.spec.Path = filepath.Join(c.config.BinDir, skewedStore)
		p.flags("--clock-offset-file=" + p.clockFile())
	}
	if c.config.showsReboots() {
		p.spec.Path = filepath.Join(c.config.BinDir, skewedStore)
		p.flags("--boot-id-file=" + p.bootFile())
	}
	p.logDir = filepath.Join(cmp.Or(c.config.logRoot, c.dir), filepath.Base(p.home)+"-memory")
	if c.config.RaftLog == "disk" {
		p.logDir = filepath.Join(p.home, "log", "raft")
	}
	store := launch.Store{
		DataDir: p.dataDir, RaftLogDir: p.logDir, Addr: p.addr, AdvertiseAddr: p.firewallAddr, MetricsAddr: p.metricsAddr, PD: c.pd.addr,
	}
	if c.config.Combined {
		if store.RouterConfig, err = c.planRouterIn(p); err != nil {
			return nil, err
		}
	}
	p.flags(store.Args(fmt.Sprint("--max-replicas=", max(256, 2*c.config.Shards)))...)
	p.flags(c.config.storeFlags...)
	if c.config.storeFlags == nil {
		p.flags(fmt.Sprint("--log-retain-bytes=", 64<<20))
		p.workers = rand.New(rand.NewPCG(c.config.Seed, id))
	}
	c.stores = append(c.stores, p)
	return p, nil
}

func (c *cluster) process(name, binary, addr, metricsAddr string) *process {
	home := filepath.Join(c.dir, strings.ReplaceAll(name, " ", "-"))
	return &process{
		// The data directory is two levels deep, to test that the process creates and syncs missing parent
		// directories too.
		name: name, addr: addr, metricsAddr: metricsAddr, home: home, dataDir: filepath.Join(home, "lib", "data"),
		spec: proc.Spec{
			Name: name, Path: filepath.Join(c.config.BinDir, binary), Log: home + ".log",
			Args: []string{launch.CoresFlag(c.config.Stores)},
		},
	}
}

func (c *cluster) startProcesses(ctx context.Context) (err error) {
	for _, p := range c.stateful() {
		if c.config.loopBytes > 0 {
			if p.loop, err = disk.MountLoop(p.home, c.config.loopBytes); err != nil {
				return err
			}
		}
		if c.config.needsFUSE() || c.config.storesOnFUSE && p != c.pd {
			server := exec.Command(filepath.Join(c.config.BinDir, "miruchaos"), "serve-disk", p.home)
			if p.disk, err = disk.Mount(p.home, server); err != nil {
				return err
			}
		}
	}
	if c.config.has(ofLinks) {
		for _, p := range c.stores {
			if p.firewall, err = firewall.Listen(ctx, p.firewallAddr, p.addr); err != nil {
				return err
			}
		}
	}
	if err := c.pd.start(); err != nil {
		return err
	}
	if err := c.startStores(ctx); err != nil {
		return err
	}
	if err := startAll(c.routers); err != nil {
		return err
	}
	if err := c.awaitRecovery(ctx); err != nil {
		// Return a plain error with the same text. The original error has the type Found, which means that the
		// cluster has violated a guarantee. A failed start only means that the test could not run.
		return errors.New(err.Error())
	}
	if err := c.configure(ctx); err != nil {
		return err
	}
	if c.kv, err = client.Open(ctx, c.router.addr, client.Options{}); err != nil {
		return err
	}
	return c.put(ctx, "ready", nil)
}

// configure sets the cluster's settings for the test. It turns automatic splits off, so that only faults split
// shards.
func (c *cluster) configure(ctx context.Context) error {
	pd, err := c.placement()
	if err != nil {
		return err
	}
	defer pd.Close()
	return launch.Await(ctx, startTakes, func(ctx context.Context) error {
		err := pd.Placement().SetConfig(ctx, "split.auto", "off")
		if err == nil && c.config.TxnSyncOff {
			_, err = pd.Placement().ChangeSetting(ctx, &pdpb.SetConfigRequest{Name: "txn.sync", Value: "off", Confirmed: true})
		}
		return err
	})
}

// startStores starts one store after the other, so that store n gets the ID n.
func (c *cluster) startStores(ctx context.Context) error {
	pd, err := c.placement()
	if err != nil {
		return err
	}
	defer pd.Close()
	for _, p := range c.stores {
		if err := p.start(); err != nil {
			return err
		}
		err := launch.Await(ctx, startTakes, func(ctx context.Context) error {
			if err := c.running(); err != nil {
				return err
			}
			return launch.CheckRegistered(ctx, pd, p.name, cmp.Or(p.firewallAddr, p.addr))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// showLogs prints the end of each process's log. Call it before stop, which deletes the logs.
func (c *cluster) showLogs() {
	for _, p := range c.all() {
		fmt.Fprintf(c.config.Out, "the log of %s ends with:\n%s\n", p.name, proc.Tail(p.spec.Log, 20))
	}
}

// logged reports whether the log of any store contains the given text.
func (c *cluster) logged(words string) bool {
	return slices.ContainsFunc(c.stores, func(p *process) bool {
		text, err := os.ReadFile(p.spec.Log)
		return err == nil && strings.Contains(string(text), words)
	})
}

// stop kills all processes of the test cluster, and removes their disks and files.
func (c *cluster) stop() {
	if c.kv != nil {
		_ = c.kv.Close()
	}
	for _, p := range c.all() {
		err := p.powerOff()
		if p.disk != nil {
			err = errors.Join(err, p.disk.Close())
		}
		if p.loop != nil {
			err = errors.Join(err, p.loop.Close())
		}
		if p.firewall != nil {
			err = errors.Join(err, p.firewall.Close())
		}
		if err != nil {
			fmt.Fprintf(c.config.Out, "stop %s: %v\n", p.name, err)
		}
	}
	_ = os.RemoveAll(c.dir) // a failure only leaves files in the temporary directory
}
