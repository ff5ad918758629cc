package launch

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

const loopback = "127.0.0.1"

// Daemon describes a placement driver, a store or a router. Each exported field is the flag of that name. An empty
// field adds no flag.
type Daemon struct {
	DataDir, RaftLogDir, PD          string
	Addr, AdvertiseAddr, MetricsAddr string

	EtcdClientAddr, EtcdPeerAddr string
	InitialStores, Shards        int
	Durability, RaftLog, WALSync string

	RedisAddr, HTTPAddr, SentinelAddr, SentinelMasterAddr string
	// EtcdAddr opens a router's port for etcd's API. Take it from [Planner.NewAddr].
	EtcdAddr, EtcdNamespace string

	path  string
	flags []string
}

// Planner completes a [Daemon] with its binary, and with the addresses that it needs and does not have yet.
type Planner struct {
	BinDir string
	// Host is the IP address to listen on, by default loopback. Metrics always stay on loopback.
	Host string
	// NextPort, if set, is the first of consecutive ports to use. Otherwise free ports are reserved.
	NextPort int
	// Err is set if no port was free. Check it before starting a daemon.
	Err error
}

// Driver plans a cluster's only placement driver.
func (p *Planner) Driver(d Daemon) Daemon {
	return p.complete(&d, "miruvor-pd", &d.Addr, &d.EtcdClientAddr, &d.EtcdPeerAddr)
}

// Drivers plans placement drivers that form one etcd. Each is named after its data directory.
func (p *Planner) Drivers(d Daemon, dataDirs ...string) (drivers []Daemon) {
	var members []string
	for i, dir := range dataDirs {
		d.DataDir = dir
		drivers = append(drivers, p.Driver(d))
		members = append(members, filepath.Base(dir)+"="+drivers[i].EtcdPeerAddr)
	}
	membership := "--initial-cluster=" + strings.Join(members, ",")
	if len(members) == 1 {
		membership = "--alone"
	}
	for i, dir := range dataDirs {
		drivers[i].flags = []string{"--name=" + filepath.Base(dir), membership}
	}
	return drivers
}

// Store plans a storage node.
func (p *Planner) Store(d Daemon) Daemon { return p.complete(&d, "miruvor-kvnode", &d.Addr) }

// Router plans a router. It runs by itself, or in a store's process (see [Embed]).
func (p *Planner) Router(d Daemon) Daemon {
	return p.complete(&d, "miruvor-router", &d.Addr, &d.RedisAddr, &d.HTTPAddr)
}

func (p *Planner) complete(d *Daemon, binary string, addrs ...*string) Daemon {
	d.path = filepath.Join(p.BinDir, binary)
	for _, addr := range addrs {
		if *addr == "" {
			*addr = p.NewAddr()
		}
	}
	if d.MetricsAddr == "" {
		d.MetricsAddr = net.JoinHostPort(loopback, p.newPort())
	}
	return *d
}

// NewAddr returns an unused address.
func (p *Planner) NewAddr() string { return net.JoinHostPort(cmp.Or(p.Host, loopback), p.newPort()) }

func (p *Planner) newPort() string {
	if p.NextPort != 0 {
		p.NextPort++
		return strconv.Itoa(p.NextPort - 1)
	}
	ports, err := listen.FreePorts(1)
	if err != nil {
		p.Err = err
		return ""
	}
	return strconv.Itoa(ports[0])
}

// Spec returns the process of a planned daemon.
func (d Daemon) Spec(name, log string, flags ...string) proc.Spec {
	return proc.Spec{Name: name, Path: d.path, Args: d.Args(flags...), Log: log}
}

// Args returns the daemon's flags, followed by the given ones. Each is one word, so that a test can replace it.
func (d Daemon) Args(more ...string) (args []string) {
	add := func(name string, value any) {
		if value != "" && value != 0 {
			args = append(args, fmt.Sprintf("--%s=%v", name, value))
		}
	}
	add("data-dir", d.DataDir)
	add("raft-log-dir", d.RaftLogDir)
	add("addr", d.Addr)
	add("advertise-addr", d.AdvertiseAddr)
	add("etcd-client-addr", d.EtcdClientAddr)
	add("etcd-peer-addr", d.EtcdPeerAddr)
	add("redis-addr", d.RedisAddr)
	add("http-addr", d.HTTPAddr)
	add("sentinel-addr", d.SentinelAddr)
	add("sentinel-master-addr", d.SentinelMasterAddr)
	add("etcd-addr", d.EtcdAddr)
	add("etcd-namespace", d.EtcdNamespace)
	add("metrics-addr", d.MetricsAddr)
	add("pd", d.PD)
	add("initial-stores", d.InitialStores)
	add("shards", d.Shards)
	add("durability", d.Durability)
	add("raft-log", d.RaftLog)
	add("wal-sync", d.WALSync)
	return append(append(args, d.flags...), more...)
}

// Embed makes a store's process run a router, whose flags it writes to a configuration file. Each flag must be one
// word. If a flag is repeated, its last value counts.
func Embed(storeArgs *[]string, file string, routerArgs []string) error {
	section := map[string]string{}
	for _, arg := range routerArgs {
		flag, isFlag := strings.CutPrefix(arg, "--")
		if !isFlag {
			return fmt.Errorf("%q is not a flag of the router: write --name=value", arg)
		}
		name, value, hasValue := strings.Cut(flag, "=")
		if !hasValue {
			value = "true"
		}
		section[name] = value
	}
	text, err := yaml.Marshal(map[string]any{"router": section})
	if err != nil {
		return err
	}
	*storeArgs = append(*storeArgs, "--router-config="+file)
	return os.WriteFile(file, text, 0o644)
}

// CoresFlag returns the flag that gives a daemon an equal share of this machine's cores. The machine runs the given
// number of stores, a placement driver and a router. More running threads than cores would only add overhead.
func CoresFlag(stores int) string {
	return fmt.Sprint("--cores=", share(runtime.GOMAXPROCS(0), stores+2))
}

// share divides and rounds up.
func share(total, parts int) int { return (total + parts - 1) / parts }
