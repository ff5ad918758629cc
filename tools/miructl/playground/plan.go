package playground

import (
	"fmt"
	"net"
	"path/filepath"
	"slices"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// node describes one process of the playground.
type node struct {
	spec  proc.Spec
	addr  string   // the address of the process's gRPC port
	ports []string // all addresses on which the process listens

	dataDir, raftLogDir string // set only for a store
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

// ports is an allocator of listening addresses. It uses fixed offsets from a base port, or any free ports if there is
// no base port.
type ports struct {
	base int
	free []string // free holds unused addresses. They are handed out in order if no base port is set.
}

const routerPorts, pdPorts, storePorts = 6, 4, 2

// storeOffset returns the first port of the nth store, as an offset from the base port. Each store has ten ports.
func storeOffset(n int) int { return 200 + 10*n }

func newPorts(c Config) (*ports, error) {
	if !c.Ephemeral {
		return &ports{base: c.PortBase}, nil
	}
	free, err := launch.FreeAddrs(c.routers()*routerPorts + pdPorts + c.Stores*storePorts)
	return &ports{free: free}, err
}

// allocate returns the address at an offset from the base port. Without a base port, it returns the next free
// address.
func (p *ports) allocate(offset int) string {
	if p.base != 0 {
		return launch.Loopback(p.base + offset)
	}
	addr := p.free[0]
	p.free = p.free[1:]
	return addr
}

func newPlan(c Config, dir, raftLogs string) (plan, error) {
	p, err := newPorts(c)
	if err != nil {
		return plan{}, err
	}
	made := plan{dir: dir}

	addrs := []string{p.allocate(110), p.allocate(111), p.allocate(112), p.allocate(113)}
	driver := launch.Driver{
		Addr: addrs[0], EtcdClientAddr: addrs[1], EtcdPeerAddr: addrs[2], MetricsAddr: addrs[3],
		DataDir: filepath.Join(dir, "pd-1"), InitialStores: c.Stores, Shards: c.Shards,
		// Do not substitute a default if c.RaftLog is empty. The driver would then always get the flag --raft-log. If
		// the user later changed the cluster setting raft.log, cluster health would warn that the flag is ignored.
		RaftLog: c.RaftLog,
	}
	made.pd = made.node(c, "placement driver", "pd-1", launch.DriverBinary, addrs,
		driver.Args("--name=pd-1", c.memoryFlag(memory.MinDriver), fmt.Sprintf("--reads-lease=%t", c.ReadsLease)))

	for n := 1; n <= c.Stores; n++ {
		name := fmt.Sprintf("store-%d", n)
		data, log := filepath.Join(dir, name), filepath.Join(raftLogs, name)
		addrs := []string{p.allocate(storeOffset(n)), p.allocate(storeOffset(n) + 1)}
		flags := launch.Store{DataDir: data, RaftLogDir: log, Addr: addrs[0], MetricsAddr: addrs[1], PD: made.pd.addr}
		store := made.node(c, fmt.Sprintf("store %d", n), name, launch.StoreBinary, addrs,
			flags.Args(c.memoryFlag(c.minStoreMemory()), fmt.Sprintf("--max-replicas=%d", maxShards)))
		store.spec.Args = append(store.spec.Args, c.StoreFlags...)
		store.dataDir, store.raftLogDir = data, log
		made.stores = append(made.stores, store)
	}

	made.router = made.routerNode(c, p, 0)
	if c.Combined {
		made.combine(c, p)
	}
	return made, nil
}

// routerNode chooses the addresses and flags of a router. The router's gRPC, Redis, HTTP and Sentinel ports listen on
// Config.Listen. If that is a wildcard such as 0.0.0.0, the returned node has loopback addresses for connecting to
// these ports.
func (p plan) routerNode(c Config, ports *ports, offset int) node {
	at := func(n int) string { return ports.allocate(offset + n) }
	addrs, masterAddr := []string{at(0), at(1), at(2), at(4), at(3)}, at(6)
	var bound []string
	for i, addr := range addrs[:4] {
		bound = append(bound, net.JoinHostPort(c.Listen.String(), port(addr)))
		if !c.Listen.IsUnspecified() {
			addrs[i] = bound[i]
		}
	}
	router := launch.Router{
		Addr: bound[0], AdvertiseAddr: addrs[0], RedisAddr: bound[1], HTTPAddr: bound[2], SentinelAddr: bound[3],
		MetricsAddr: addrs[4], PD: p.pd.addr,
	}
	// If the router listens on loopback, open an extra Redis port, which Sentinel announces to clients as the master.
	// On any other address, do without this port, because a firewall or a container might block it.
	if c.Listen.IsLoopback() {
		router.SentinelMasterAddr = net.JoinHostPort(c.Listen.String(), port(masterAddr))
		addrs = slices.Insert(addrs, 4, router.SentinelMasterAddr)
	}
	n := node{addr: addrs[0], ports: addrs, spec: proc.Spec{Args: router.Args("--redis-allow-flush", "--admin-actions")}}
	// If the router runs inside a store's process, give the router a timeout for stopping. Otherwise it could use up
	// the process's whole grace period, and the store would be killed during its own shutdown.
	if c.Combined {
		n.spec.Args = append(n.spec.Args, "--stop-timeout="+routerGrace.String())
	} else {
		n = p.node(c, "router", "router", launch.RouterBinary, addrs, append(n.spec.Args, c.memoryFlag(memory.MinRouter)))
	}
	if c.AdminPassword == "" {
		// Refuse HTTP requests unless their Host header is localhost or an IP address. The cluster has no password,
		// so a web page could otherwise reach it through DNS rebinding.
		n.spec.Args = append(n.spec.Args, "--http-hosts=localhost")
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
func (p plan) node(c Config, name, file, binary string, addrs, args []string) node {
	mark := "--pid-file=" + filepath.Join(p.dir, "run", file+".pid")
	return node{
		spec: proc.Spec{
			Name: name,
			Path: filepath.Join(c.BinDir, binary),
			Args: append(args, "--insecure", launch.CoresFlag(c.Stores), mark),
			Mark: mark,
			Log:  filepath.Join(p.logDir(), file+".log"),
		},
		addr:  addrs[0],
		ports: addrs,
	}
}

func (n node) http() string { return n.ports[2] }

func (n node) redis() string { return n.ports[1] }

func (n node) sentinel() string { return n.ports[3] }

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
