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
)

// start runs a cluster in a temporary directory and waits until it serves.
func start(ctx context.Context, config Config) (*cluster, error) {
	dir, err := os.MkdirTemp("", "miruchaos-")
	if err != nil {
		return nil, err
	}
	c := &cluster{config: config, dir: dir, planner: launch.Planner{BinDir: config.BinDir}, localReads: map[int]int{}}
	if err := c.plan(); err != nil {
		return nil, errors.Join(err, os.Remove(dir))
	}
	if err := c.startProcesses(ctx); err != nil {
		c.stop()
		return nil, fmt.Errorf("start a cluster: %w", err)
	}
	return c, nil
}

// startSmall runs another cluster, which has one store and gets no faults.
func (c *Config) startSmall(ctx context.Context, shards int, raftLog string) (*cluster, error) {
	return start(ctx, Config{BinDir: c.BinDir, Stores: 1, Shards: shards, RaftLog: raftLog, WALSync: "interval", Out: c.Out, etcd: c.etcd})
}

// plan chooses the addresses, directories and flags of all processes.
func (c *cluster) plan() error {
	const name = "placement driver"
	c.pd = newProcess(name, c.home(name), c.config.Stores, c.planner.Driver(launch.Daemon{
		DataDir: c.dataDir(name), InitialStores: c.config.Stores, Shards: c.config.Shards, RaftLog: c.config.RaftLog, WALSync: c.config.WALSync,
	}))
	if c.config.Combined {
		c.pd.flags("--reads-lease")
	}
	for range c.config.Stores {
		if _, err := c.planStore(); err != nil {
			return err
		}
	}
	for n := range c.config.routers() {
		name := fmt.Sprint("router ", n+1)
		p := newProcess(name, c.home(name), c.config.Stores, c.planRouter())
		p.flags(c.routerFlags(n)...)
		c.routers = append(c.routers, p)
	}
	c.router = c.routers[0]
	return c.planner.Err
}

func (c *cluster) planRouter() launch.Daemon {
	router := launch.Daemon{PD: c.pd.addr}
	if c.config.etcd {
		router.EtcdAddr, router.EtcdNamespace = c.planner.NewAddr(), etcdNamespace
	}
	return c.planner.Router(router)
}

func (c *cluster) routerFlags(n int) (flags []string) {
	if c.config.Pipelines && n%pipelineLayouts == 1 {
		flags = append(flags, "--redis-namespace="+pipelineNamespace)
	}
	if c.config.InNamespace {
		flags = append(flags, "--redis-namespace="+queueNamespace)
	}
	return flags
}

// planStore adds a store that has yet to be started.
func (c *cluster) planStore() (*process, error) {
	id := uint64(len(c.stores) + 1)
	name := fmt.Sprint("store ", id)
	home := c.home(name)
	store := launch.Daemon{DataDir: c.dataDir(name), RaftLogDir: filepath.Join(cmp.Or(c.config.logRoot, c.dir), filepath.Base(home)+"-memory"), PD: c.pd.addr}
	if c.config.plainData {
		store.DataDir = home + "-data"
	}
	if c.config.RaftLog == "disk" {
		store.RaftLogDir = filepath.Join(home, "log", "raft")
	}
	if c.config.has(ofLinks) {
		store.AdvertiseAddr = c.planner.NewAddr()
	}
	p := newProcess(name, home, c.config.Stores, c.planner.Store(store))
	p.storeID = id
	if c.config.has(ofClocks) {
		p.spec.Path = filepath.Join(c.config.BinDir, skewedStore)
		p.flags("--clock-offset-file=" + p.clockFile())
	}
	if c.config.showsReboots() {
		p.spec.Path = filepath.Join(c.config.BinDir, skewedStore)
		p.flags("--boot-id-file=" + p.bootFile())
	}
	if c.config.Combined {
		router := c.planRouter()
		p.entry = entryOf(router)
		if err := launch.Embed(&p.spec.Args, home+"-router.yaml", router.Args(c.routerFlags(len(c.stores))...)); err != nil {
			return nil, err
		}
	}
	p.flags(fmt.Sprint("--max-replicas=", max(256, 2*c.config.Shards)))
	p.flags(c.config.storeFlags...)
	if c.config.storeFlags == nil {
		p.flags(fmt.Sprint("--log-retain-bytes=", 64<<20))
		p.workers = rand.New(rand.NewPCG(c.config.Seed, id))
	}
	c.stores = append(c.stores, p)
	return p, c.planner.Err
}

func (c *cluster) home(name string) string {
	return filepath.Join(c.dir, strings.ReplaceAll(name, " ", "-"))
}

// dataDir is two levels deep, to test that a daemon creates and syncs missing parent directories too.
func (c *cluster) dataDir(name string) string { return filepath.Join(c.home(name), "lib", "data") }

func (c *cluster) startProcesses(ctx context.Context) (err error) {
	for _, p := range c.stateful() {
		if c.config.loopBytes > 0 {
			if p.loop, err = disk.MountLoop(p.home, c.config.loopBytes); err != nil {
				return err
			}
		}
		if c.config.needsFUSE() || (c.config.storesOnFUSE && p != c.pd) {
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
	pd := c.placement()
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
	pd := c.placement()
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
