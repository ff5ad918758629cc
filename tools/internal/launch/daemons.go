package launch

import (
	"fmt"
	"runtime"
	"strconv"

	"github.com/miruvor/miruvor/internal/net/listen"
)

// The names of the daemons' binaries.
const (
	DriverBinary = "miruvor-pd"
	StoreBinary  = "miruvor-kvnode"
	RouterBinary = "miruvor-router"
)

// Driver describes the command line of a placement driver.
//
// In Driver, Store and Router, an empty field adds no flag, so the daemon's default applies. Upgrade tests also start
// older releases. They must leave a field empty if that release does not know its flag.
type Driver struct {
	DataDir                      string
	Addr, MetricsAddr            string
	EtcdClientAddr, EtcdPeerAddr string

	// The remaining fields apply only when the cluster is new.
	InitialStores, Shards int
	RaftLog, WALSync      string
}

// Args returns the driver's flags, followed by the given arguments.
func (d Driver) Args(more ...string) []string {
	var f flags
	f.add("data-dir", d.DataDir)
	f.add("addr", d.Addr)
	f.add("etcd-client-addr", d.EtcdClientAddr)
	f.add("etcd-peer-addr", d.EtcdPeerAddr)
	f.add("metrics-addr", d.MetricsAddr)
	f.addNumber("initial-stores", d.InitialStores)
	f.addNumber("shards", d.Shards)
	f.add("raft-log", d.RaftLog)
	f.add("wal-sync", d.WALSync)
	return append(f, more...)
}

// Store describes the command line of a storage node.
type Store struct {
	DataDir, RaftLogDir string
	Addr, MetricsAddr   string
	// AdvertiseAddr is set if other processes reach the store through a proxy.
	AdvertiseAddr string
	// PD is the address of the placement driver.
	PD string
	// RouterConfig is the path of a file from WriteRouterConfig. If it is set, a router runs inside the store's
	// process.
	RouterConfig string
}

// Args returns the store's flags, followed by the given arguments.
func (s Store) Args(more ...string) []string {
	var f flags
	f.add("data-dir", s.DataDir)
	f.add("raft-log-dir", s.RaftLogDir)
	f.add("addr", s.Addr)
	f.add("advertise-addr", s.AdvertiseAddr)
	f.add("metrics-addr", s.MetricsAddr)
	f.add("pd", s.PD)
	f.add("router-config", s.RouterConfig)
	return append(f, more...)
}

// Router describes the command line of a router.
type Router struct {
	Addr, MetricsAddr string
	// AdvertiseAddr is set if clients cannot dial the address in the field Addr, for example because that is a
	// wildcard.
	AdvertiseAddr string
	// Each of these addresses may be "off", which disables its listener.
	RedisAddr, HTTPAddr, SentinelAddr, SentinelMasterAddr string
	// PD is the address of the placement driver.
	PD string
}

// Args returns the router's flags, followed by the given arguments.
func (r Router) Args(more ...string) []string {
	var f flags
	f.add("addr", r.Addr)
	f.add("advertise-addr", r.AdvertiseAddr)
	f.add("redis-addr", r.RedisAddr)
	f.add("http-addr", r.HTTPAddr)
	f.add("sentinel-addr", r.SentinelAddr)
	f.add("sentinel-master-addr", r.SentinelMasterAddr)
	f.add("metrics-addr", r.MetricsAddr)
	f.add("pd", r.PD)
	return append(f, more...)
}

// flags is a command line that is being built. Each flag is one word, --name=value, so that a test can find and
// replace it.
type flags []string

func (f *flags) add(name, value string) {
	if value != "" {
		*f = append(*f, "--"+name+"="+value)
	}
}

func (f *flags) addNumber(name string, value int) {
	if value != 0 {
		f.add(name, strconv.Itoa(value))
	}
}

// CoresFlag returns the flag that gives a daemon an equal share of this machine's cores. The machine runs the given
// number of stores, a placement driver and a router. More running threads than cores would only add overhead.
func CoresFlag(stores int) string {
	return fmt.Sprint("--cores=", share(runtime.GOMAXPROCS(0), stores+2))
}

// share divides and rounds up.
func share(total, parts int) int { return (total + parts - 1) / parts }

// FreeAddrs reserves n unused addresses on loopback. Their ports lie below the ephemeral range, so no outgoing
// connection takes one while its daemon restarts.
func FreeAddrs(n int) ([]string, error) {
	ports, err := listen.FreePorts(n)
	if err != nil {
		return nil, err
	}
	addrs := make([]string, n)
	for i, port := range ports {
		addrs[i] = Loopback(port)
	}
	return addrs, nil
}

// Loopback returns the address of a port on 127.0.0.1.
func Loopback(port int) string { return fmt.Sprint("127.0.0.1:", port) }
