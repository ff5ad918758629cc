package pd

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/process/telemetry"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/meta/etcd"
	"github.com/miruvor/miruvor/pd/schedule"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Config says how a placement driver runs. Addresses are host:port.
type Config struct {
	// Name tells the drivers of a cluster apart. The default is pd-1. A number at the end of the name chooses the
	// default ports.
	Name string
	// DataDir holds the data of the embedded etcd. The default is data/<name>. It is unused if the field
	// EtcdEndpoints is set.
	DataDir string
	// Addr is the address that stores, routers and tools call. The default depends on the number at the end of the
	// driver's name: 127.0.0.1:7510 for pd-1, port 7520 for pd-2, and so on.
	Addr string
	// AdvertiseAddr is the address that other processes connect to. It defaults to the field Addr.
	AdvertiseAddr string
	// EtcdClientAddr, EtcdPeerAddr and MetricsAddr default to the three ports that follow the port in the field Addr.
	EtcdClientAddr, EtcdPeerAddr, MetricsAddr string
	// MetricsReach says from where metrics and profiles can be read.
	MetricsReach telemetry.Reach
	// InitialCluster lists the etcd peer addresses of all drivers as name=host:port, separated by commas. It is empty
	// for a single driver. If the listed drivers already serve a cluster, a driver with an empty data directory joins
	// them.
	InitialCluster string
	// Join lists the etcd client addresses of running drivers. This driver joins them, and replaces a dead member
	// that has the same name. The list is ignored unless the data directory is empty.
	Join []string
	// Alone makes this driver the only one, by removing all others from etcd. Use it only if the others are lost for
	// good. It takes effect at one start only. To use it again, first start the driver once with Alone unset.
	Alone bool
	// EtcdEndpoints name an etcd that runs elsewhere, to be used instead of an
	// embedded one.
	EtcdEndpoints []string

	// InitialStores is how many stores must run before the first shards are created (default 3). The field Shards is
	// the number of those shards (default four per initial store, at least 16). Both apply only at cluster creation.
	InitialStores, Shards int

	// Durability is the mode of a new cluster: "default", "fast" or "disk". The next three fields may refine it.
	//
	// RaftLog is where the replicas of a new cluster keep their logs: "memory" (default) or "disk".
	//
	// WALSync is when stores sync applied writes to disk: "always", "never" or "interval". The default is "interval"
	// if the Raft log is on disk, and "always" otherwise. The interval is WALSyncInterval, by default 200 ms.
	//
	// A field stays empty if its flag was not given. Cluster health relies on this to warn about flags that were
	// given, but that an existing cluster ignores.
	Durability       string
	RaftLog, WALSync string
	WALSyncInterval  time.Duration

	// ReadsLease lets the shard leaders of a new cluster serve reads under a lease, without asking their followers.
	// It is the initial value of the setting reads.lease.
	ReadsLease bool

	// LeaseTTL is how long the leading driver may be silent before another driver takes over. The default is 3 s, and
	// the minimum is 1 s. A shorter time speeds up failover, but a brief disk stall can then cause a needless one.
	LeaseTTL time.Duration

	// AdminPasswordFile makes a new cluster start with authentication, and holds the password of
	// its first administrator. A missing file is created.
	AdminPasswordFile string
	// AuditLog is the file of the audit log. By default, audit records go to Log.
	AuditLog string
	// Insecure declares that the network is trusted. The driver then gives no security warnings, and allows user
	// authentication to be turned on without --tls-require-role.
	Insecure bool

	TLS tlsconfig.Files
	// Log is the logger. By default, nothing is logged.
	Log *slog.Logger

	// Listen, Dial and Etcd let the simulator supply its own network and its own etcd.
	Listen listen.Func
	Dial   dial.Func
	Etcd   *clientv3.Client

	// timing lets tests change the timeouts of cluster.View.
	timing cluster.Timing
	// floorTiming lets tests shorten the wait before the raise to the floor.
	floorTiming floorTiming
	// reviewTimeout defaults to defaultReviewTimeout. Tests raise it, so that they never see outdated health issues.
	reviewTimeout time.Duration
	// iterations is the iteration count for hashing the password in AdminPasswordFile. Tests lower it to save time.
	iterations uint32
}

const (
	defaultInitialStores = 3
	leastDefaultShards   = 16
	maxShards            = 4096
)

// DefaultConfig returns the values that unset fields get. The flags take their defaults from it.
func DefaultConfig() Config { return Config{}.withDefaults() }

func (c Config) withDefaults() Config {
	c.Name = cmp.Or(c.Name, "pd-1")
	c.timing = cmp.Or(c.timing, cluster.DefaultTiming)
	c.floorTiming = cmp.Or(c.floorTiming, floorTiming{least: floorWaitLeast, most: floorWaitMost})
	c.reviewTimeout = cmp.Or(c.reviewTimeout, defaultReviewTimeout)
	c.DataDir = cmp.Or(c.DataDir, filepath.Join("data", c.Name))
	c.Addr = cmp.Or(c.Addr, net.JoinHostPort("127.0.0.1", strconv.Itoa(7500+10*c.number())))
	c.EtcdClientAddr = cmp.Or(c.EtcdClientAddr, portAfter(c.Addr, 1))
	c.EtcdPeerAddr = cmp.Or(c.EtcdPeerAddr, portAfter(c.Addr, 2))
	c.MetricsAddr = cmp.Or(c.MetricsAddr, portAfter(c.Addr, 3))
	c.InitialStores = cmp.Or(c.InitialStores, defaultInitialStores)
	c.Shards = cmp.Or(c.Shards, c.defaultShards())
	c.LeaseTTL = cmp.Or(c.LeaseTTL, 3*time.Second)
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	return c
}

// defaultShards is as many shards as automatic splits would make for the initial stores (S27).
func (c Config) defaultShards() int {
	return min(max(leastDefaultShards, schedule.ShardsPerStore*c.InitialStores), maxShards)
}

func (c Config) validate() error {
	var errs []error
	if strings.ContainsAny(c.Name, "=, ") {
		errs = append(errs, fmt.Errorf("--name %q: no '=', ',' or space, please", c.Name))
	}
	if c.InitialStores < 1 {
		errs = append(errs, fmt.Errorf("--initial-stores %d: at least one store is needed", c.InitialStores))
	}
	if c.Shards < 1 || c.Shards > maxShards {
		errs = append(errs, fmt.Errorf("--shards %d: choose 1 to %d; a few per store are plenty", c.Shards, maxShards))
	}
	_, invalid := c.durability()
	errs = append(errs, invalid...)
	if c.LeaseTTL < time.Second {
		errs = append(errs, fmt.Errorf("lease of %v: etcd counts whole seconds, at least one", c.LeaseTTL))
	}
	if len(c.EtcdEndpoints) > 0 && c.InitialCluster != "" {
		errs = append(errs, errors.New("--etcd-endpoints and --initial-cluster exclude each other: etcd is either external or embedded"))
	}
	if len(c.Join) > 0 && (c.InitialCluster != "" || len(c.EtcdEndpoints) > 0) {
		errs = append(errs, errors.New("--join excludes --initial-cluster and --etcd-endpoints: the members are those of the cluster that it names"))
	}
	if c.Alone && (len(c.Join) > 0 || len(c.EtcdEndpoints) > 0) {
		errs = append(errs, errors.New("--alone excludes --join and --etcd-endpoints: it makes the embedded etcd a cluster of one"))
	}
	return errors.Join(errs...)
}

// number returns the number at the end of the driver's name, such as 2 for "pd2". The default is 1.
func (c Config) number() int {
	digits := c.Name[len(strings.TrimRight(c.Name, "0123456789")):]
	n, err := strconv.Atoi(digits)
	if err != nil || n < 1 || n > 1000 {
		return 1
	}
	return n
}

// portAfter returns addr with n added to its port. Port 0, which means any free port, stays 0.
func portAfter(addr string, n int) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return addr // the attempt to listen fails later, with an error that names the flag
	}
	p, err := strconv.Atoi(port)
	if err != nil || p == 0 {
		return addr
	}
	return net.JoinHostPort(host, strconv.Itoa(p+n))
}

func (c Config) settings() *pdpb.ClusterSettings {
	durability, _ := c.durability() // New has validated these flags
	return &pdpb.ClusterSettings{
		Shards:            uint32(c.Shards),
		ReplicationFactor: uint32(min(cluster.DefaultReplicas, c.InitialStores)),
		InitialStores:     uint32(c.InitialStores),
		Durability:        durability,
		Reads:             &metapb.Reads{Lease: c.ReadsLease},
	}
}

func (c Config) embedded() etcd.Config {
	host, _, _ := net.SplitHostPort(c.AdvertiseAddr) // New has validated the address
	return etcd.Config{
		Name:           c.Name,
		Dir:            filepath.Join(c.DataDir, "etcd"),
		ClientAddr:     c.EtcdClientAddr,
		PeerAddr:       c.EtcdPeerAddr,
		AdvertiseHost:  host,
		InitialCluster: c.InitialCluster,
		Join:           c.Join,
		Alone:          c.Alone,
		TLS:            c.TLS,
		Log:            c.Log,
		MayJoin:        meta.CheckDrivers, // a member that joined and then exited could cost the others their quorum
		HoldsLease:     meta.IsCandidate,
	}
}
