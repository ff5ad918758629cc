package playground

import (
	"fmt"
	"net"
	"path/filepath"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// node describes one process of the playground.
type node struct {
	spec  proc.Spec
	addr  string   // the address of the process's gRPC port
	ports []string // all addresses on which the process listens

	dataDir, raftLogDir string
	// router describes the router that runs in this store's process, or is nil. Such a router has no process of its
	// own, so router.spec holds only Args.
	router *node
}

// plan lists the processes of a playground, with their binaries, flags, ports and directories.
type plan struct {
	dir    string // the absolute path of the data directory
	pd     node
	stores []node
	// router is the playground's only router, unless each store's process runs one. In that case it is the first
	// store's router.
	router node
}

const storePorts = 2

// storeOffset returns the first port of the nth store, as an offset from the base port. Each store has ten ports.
func storeOffset(n int) int { return 200 + 10*n }

// planner chooses ports at fixed offsets from the base port, or free ports for an ephemeral playground.
type planner struct {
	launch.Planner
	config Config
}

func (p *planner) at(offset int) *planner {
	if !p.config.Ephemeral {
		p.NextPort = p.config.PortBase + offset
	}
	return p
}

func newPlan(c Config, dir, raftLogs string) (plan, error) {
	p, ports := plan{dir: dir}, &planner{launch.Planner{BinDir: c.BinDir}, c}
	// Do not substitute a default if c.RaftLog is empty. The driver would then always get the flag --raft-log. If
	// the user later changed the cluster setting raft.log, cluster health would warn that the flag is ignored.
	driver := ports.at(110).Driver(launch.Daemon{
		DataDir: filepath.Join(dir, "pd-1"), InitialStores: c.Stores, Shards: c.Shards, Durability: c.Durability, RaftLog: c.RaftLog,
	})
	p.pd = p.node(c, "placement driver", "pd-1", driver, "--name=pd-1", c.memoryFlag(memory.MinDriver), fmt.Sprint("--reads-lease=", c.ReadsLease))

	for n := 1; n <= c.Stores; n++ {
		name := fmt.Sprint("store-", n)
		d := ports.at(storeOffset(n)).Store(launch.Daemon{DataDir: filepath.Join(dir, name), RaftLogDir: filepath.Join(raftLogs, name), PD: driver.Addr})
		store := p.node(c, fmt.Sprint("store ", n), name, d, c.memoryFlag(c.minStoreMemory()), fmt.Sprint("--max-replicas=", maxShards))
		store.spec.Args = append(store.spec.Args, c.StoreFlags...)
		p.stores = append(p.stores, store)
	}

	ports.Host = c.Listen.String() // only routers leave loopback
	p.router = p.routerNode(c, ports, 0)
	if c.Combined {
		p.combine(c, ports)
	}
	return p, ports.Err
}

func (p plan) routerNode(c Config, ports *planner, offset int) node {
	router := ports.at(offset).Router(launch.Daemon{PD: p.pd.addr})
	router.AdvertiseAddr, router.SentinelAddr = c.dialable(router.Addr), ports.at(offset+4).NewAddr()
	// If the router listens on loopback, open an extra Redis port, which Sentinel announces to clients as the master.
	// On any other address, do without this port, because a firewall or a container might block it.
	if c.Listen.IsLoopback() {
		router.SentinelMasterAddr = ports.at(offset + 6).NewAddr()
	}
	router.EtcdAddr = ports.at(offset + 7).NewAddr()
	flags := []string{"--redis-allow-flush", "--admin-actions", "--etcd-create-namespace"}
	n := p.node(c, "router", "router", router, append(flags, c.memoryFlag(memory.MinRouter))...)
	// If the router runs inside a store's process, give the router a timeout for stopping. Otherwise it could use up
	// the process's whole grace period, and the store would be killed during its own shutdown.
	if c.Combined {
		n.spec = proc.Spec{Args: router.Args(append(flags, "--stop-timeout="+routerGrace.String())...)}
	}
	if c.NoPassword {
		// Allow the web console to be opened as "localhost" or by the router's IP address. Without a password, the
		// console refuses a remote browser unless the URL's host is in --console-hosts. If the playground runs in a
		// container, even the user's own browser counts as remote.
		host, _, _ := net.SplitHostPort(n.addr)
		n.spec.Args = append(n.spec.Args, "--console-hosts=localhost,"+host)
	}
	n.spec.Args = append(n.spec.Args, c.RouterFlags...)
	return n
}

// node returns the command line, log file and addresses for one daemon, without starting it. The command line has a
// unique --pid-file flag. The playground later finds the daemon by searching the running processes for that flag.
func (p plan) node(c Config, name, file string, d launch.Daemon, flags ...string) node {
	mark := "--pid-file=" + filepath.Join(p.dir, "run", file+".pid")
	n := node{addr: c.dialable(d.Addr), dataDir: d.DataDir, raftLogDir: d.RaftLogDir}
	n.spec = d.Spec(name, filepath.Join(p.logDir(), file+".log"), append(flags, "--insecure", launch.CoresFlag(c.Stores), mark)...)
	n.spec.Mark = mark
	for _, addr := range []string{
		d.Addr, d.EtcdClientAddr, d.EtcdPeerAddr, d.RedisAddr, d.HTTPAddr, d.SentinelAddr, d.SentinelMasterAddr, d.EtcdAddr, d.MetricsAddr,
	} {
		if addr != "" {
			n.ports = append(n.ports, c.dialable(addr))
		}
	}
	return n
}

// dialable replaces a wildcard such as 0.0.0.0 with loopback.
func (c Config) dialable(addr string) string {
	if c.Listen.IsUnspecified() {
		return net.JoinHostPort(loopback, port(addr))
	}
	return addr
}

func (n node) http() string { return n.ports[2] }

func (n node) redis() string { return n.ports[1] }

func (n node) sentinel() string { return n.ports[3] }

func (n node) etcd() string { return n.ports[len(n.ports)-2] }

func (n node) metrics() string { return n.ports[len(n.ports)-1] }

func (p plan) logDir() string { return filepath.Join(p.dir, "logs") }

// nodes lists all processes in the order of their start.
func (p plan) nodes() []node {
	all := append([]node{p.pd}, p.stores...)
	if p.combined() {
		return all
	}
	return append(all, p.router)
}

func specs(nodes []node) []proc.Spec {
	var all []proc.Spec
	for _, n := range nodes {
		all = append(all, n.spec)
	}
	return all
}
