package router

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"runtime"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/net/address"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/process/telemetry"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/api/etcd"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/routing/routes"
)

// Placement is the router's interface to the placement driver.
type Placement interface {
	routes.Source
	// AttachRouter keeps this router in the placement driver's list of routers until ctx ends. Clients get that list
	// with the Discover call.
	AttachRouter(ctx context.Context, self *pdpb.RouterReport) error
}

// Off is the address that disables a listener.
const Off = "off"

// minAccessAge is the lowest value allowed for Config.MaxAccessAge. The placement driver confirms the router's list
// of users once a second. With a lower value, a few late confirmations could make the router refuse all clients.
const minAccessAge = 5 * time.Second

// refusedPause is how long a router waits before it reports again to a placement driver that has refused it.
const refusedPause = 2 * time.Second

// maxWriteInterval is the highest value allowed for Config.WriteInterval, which delays writes in order to batch them.
//
// WriteInterval also delays the requests with which the router polls shard leaders for watched changes. If a poll
// came too late, the leader might no longer have those changes in memory (F6).
const maxWriteInterval = 20 * time.Millisecond

// maxWatchTimeout is how long a shard may be unavailable before the watches on its keys end. Their clients then learn
// of the outage, and try another router.
const maxWatchTimeout = 5 * time.Second

// remeasureAfter is how long a router that is out of memory waits for a garbage collection before it forces one. The
// router learns the size of its live heap only from a collection. Without one, it could not notice that memory is
// free again.
const remeasureAfter = 2 * time.Second

// memoryWarningEvery is the shortest time between two warnings that the router's memory is full.
const memoryWarningEvery = time.Minute

// Config configures a Router.
//
// Some fields below give their default as "derived from --memory, or N". A router that is started from the command
// line computes these defaults from its memory limit (see internal/process/memory/router.go). Other routers, such as
// those in tests, use N.
type Config struct {
	// Memory limits the sum of the separate memory budgets below, such as MaxHeldBytes. The field is set by
	// DivideMemory. Nil means that the sum is not limited.
	Memory *memory.Router
	// Addr is the address of the gRPC listener. Default 127.0.0.1:7400.
	Addr string
	// MaxClients bounds the number of gRPC connections. A connection over the limit gets BUSY for its calls, and is
	// then closed. Default: derived from --memory, or 10,000.
	MaxClients int
	// MaxHeldBytes bounds the total memory of large responses that gRPC clients have not received yet. Beyond the
	// limit, new reads fail with BUSY. Default: derived from --memory, or 256 MiB.
	MaxHeldBytes int64
	// RedisAddr serves the Redis protocol. Default 127.0.0.1:7401; Off disables it.
	RedisAddr string
	// RedisMaxClients bounds the connections of Redis clients. Default: derived from --memory, or 10,000.
	RedisMaxClients int
	// RedisMaxHeldBytes bounds the total memory for the large commands and replies of all Redis clients. A command or
	// reply that does not fit is refused. Default: derived from --memory, or 256 MiB.
	RedisMaxHeldBytes int64
	// RedisMaxCursors is how many SCAN cursors the router remembers. Beyond that number it evicts cursors, and a scan
	// with an evicted cursor cannot continue. Default 65,536.
	RedisMaxCursors int
	// RedisAllowFlush lets FLUSHDB and FLUSHALL clear database 0 of the root namespace. That database is protected by
	// default, because it also holds the keys of gRPC and HTTP clients.
	RedisAllowFlush bool
	// RedisSplitMulti lets EXEC run a separate transaction for each hash tag, instead of a single transaction over
	// all its keys.
	RedisSplitMulti bool
	// RedisMultiKey says whether commands such as MSET, MGET and DEL are atomic over all their keys. The default is
	// "atomic". The cheaper "per-key" handles each key on its own.
	RedisMultiKey string
	// RedisPipelines is how pipelined commands on different keys of the root run: "ordered", the default, or "concurrent".
	RedisPipelines string
	// RedisNamespace is the namespace of a Redis client if neither its user nor its token specifies a namespace.
	// Default: the root namespace.
	RedisNamespace string
	// RedisKeyspaceEvents is the value of notify-keyspace-events for namespaces that have not set their own. Default:
	// no events.
	RedisKeyspaceEvents string
	// SentinelAddr is the address at which the router answers the discovery commands of Redis Sentinel. The default
	// is Off. This port can be enabled only together with RedisAddr. Each of the two ports accepts up to
	// RedisMaxClients connections.
	SentinelAddr string
	// SentinelMasterAddr is an extra Redis port, which Sentinel clients are given as the master instead of RedisAddr.
	// Only one router at a time reports the role "master" on this port. So all clients write through the same router,
	// and their writes stay in order.
	//
	// The setting requires SentinelAddr. The default is Off, because a firewall might block the extra port.
	SentinelMasterAddr string
	// SentinelReplicaAddr is an extra Redis port, which Sentinel clients are given when they ask for replicas. The
	// setting requires SentinelAddr. The default is Off.
	SentinelReplicaAddr string
	// SentinelNoPassword lets clients without credentials use the Sentinel port.
	SentinelNoPassword bool
	// HTTPAddr serves HTTP/JSON. Default 127.0.0.1:7402; Off disables it.
	HTTPAddr string
	// HTTPMaxClients bounds the connections of HTTP clients. Default: derived from --memory, or 10,000.
	HTTPMaxClients int
	// HTTPMaxBodyBytes bounds the total memory for HTTP request and response bodies. Default: derived from --memory,
	// or 256 MiB.
	HTTPMaxBodyBytes int64
	// HTTPHosts lists the names that HTTP requests may have in their Host header. IP addresses, localhost and the
	// names in the router's addresses and in ConsoleHosts need not be listed. If the list is empty, TLS or required
	// users allow every name.
	HTTPHosts []string
	// EtcdAddr serves etcd's v3 API, as gRPC and JSON. The default is Off.
	EtcdAddr string
	// EtcdNamespace is the etcd of the clients whose credentials name none. Default "etcd".
	EtcdNamespace string
	// EtcdCreateNamespace makes the first call create EtcdNamespace, if it does not exist.
	EtcdCreateNamespace bool
	// EtcdMaxClients bounds the connections of etcd's clients. Default: derived from --memory, or 10,000.
	EtcdMaxClients int
	// EtcdMaxTxnOps and EtcdMaxRequestBytes are etcd's limits of the same names, with its defaults.
	EtcdMaxTxnOps, EtcdMaxRequestBytes int
	// EtcdProgressInterval is the time between the progress notifications of an idle watch. Default 5 s.
	EtcdProgressInterval time.Duration
	// NoConsole turns off the console, which the HTTP listener otherwise serves at /console/.
	NoConsole bool
	// ConsoleHosts lets browsers on other machines use the web console without a login. The host name in the
	// browser's URL must be in this list, and the cluster must admit clients without credentials.
	ConsoleHosts []string
	// AdminActions lets administrators change the cluster in the web console. In a cluster without authentication, it
	// also lets every client administer the cluster through this router. That includes reading diagnostic pages and
	// closing other clients' connections.
	AdminActions bool
	// MetricsAddr serves metrics, health and profiles. Default 127.0.0.1:7403.
	MetricsAddr string
	// MetricsReach controls access to the metrics port, such as whether other machines may read profiles.
	MetricsReach telemetry.Reach
	// OTLPEndpoint is the OpenTelemetry collector that gets the spans of sampled calls. Default: no tracing.
	OTLPEndpoint string
	// Advertise is the address at which clients reach this router. It is published in the cluster's list of routers.
	// Default: the address of the gRPC listener.
	Advertise string
	// AdvertisePeer is the address at which other routers reach this router's gRPC listener. It defaults to the field
	// Advertise.
	AdvertisePeer string
	// PD lists placement drivers. Default 127.0.0.1:7510.
	PD []string
	// Labels say where the router runs, such as zone=a. They use the same names and values as the stores' labels.
	Labels map[string]string
	// DefaultTimeout bounds a request whose client set no deadline. Default 10 s:
	// long enough to live through an election.
	DefaultTimeout time.Duration
	// MaxInflight bounds the requests that the router works on at once. Default 16,384. A further request is answered
	// BUSY at once.
	MaxInflight int
	// MaxInflightBytes bounds the bytes of the requests that the router works on at once. Default: derived from
	// --memory, or 256 MiB.
	MaxInflightBytes int64
	// MaxQueueDelay limits the waiting time in the router's queue for each store. If a queue's delay exceeds it, new
	// requests for that store fail with BUSY. Default 250 ms.
	MaxQueueDelay time.Duration
	// WriteInterval is how long writes may wait in the router, so that more of them share a message.
	// Default 0: they leave at once.
	WriteInterval time.Duration
	// NoTxnGroups makes the router send each step of a cross-shard transaction at once, instead of grouping the steps
	// of concurrent transactions.
	NoTxnGroups bool
	// SlowRequest is the threshold of the slow log. Default 1 s; negative disables it.
	SlowRequest time.Duration
	// MaxInflightPerStream bounds the requests in flight on one client's gRPC stream. Default 4,096. At the limit,
	// the router stops reading from that stream.
	MaxInflightPerStream int
	// MaxInflightPerStore bounds the requests in flight on each stream to a store. The router has one such stream per
	// store, unless StreamsPerStore is raised. Default 8,192.
	MaxInflightPerStore int
	// StreamsPerStore is how many streams the router opens to each store, from 1 to 4. Default 1.
	StreamsPerStore int
	// MaxScans bounds the scans in flight. Default 64. A further scan is answered BUSY.
	MaxScans int
	// ScanSendTimeout is how long a scan waits for its gRPC client to read the next message. After that time the scan
	// fails, unless it reads a snapshot, a cut or the state of a watch. Default 30 s.
	ScanSendTimeout time.Duration
	// ScanWindowBytes is the size of each scan's buffer, which is divided among the shards. If a record is too large
	// for its shard's part, the scan fetches it anyway. So a scan can exceed this size by one record per shard.
	// Default: derived from --memory, or 8 MiB.
	ScanWindowBytes int
	// MaxWatches bounds the open watches. A further watch is answered BUSY. Default: derived from --memory, or
	// 10,000.
	MaxWatches int
	// WatchRingBytes bounds the recent changes that are kept for watches that fall behind. Default: derived from
	// --memory, or 64 MiB.
	WatchRingBytes int
	// LeaveDelay is how long a stopping router keeps serving, so that load balancers have time to notice the stop.
	// During that time the router reports that it is not ready, and is left out of the list of routers that clients
	// discover. Default 0.
	LeaveDelay time.Duration
	// StopTimeout bounds how long a stopping router waits for requests in flight, once LeaveDelay has passed. Default
	// 4 s.
	StopTimeout time.Duration
	TLS         tlsconfig.Files
	// AuditLog is the file that records refusals and administrative actions. By default they go to the router's
	// normal log.
	AuditLog string
	// MaxAccessAge is how long the router may use its list of users without a confirmation from a placement driver.
	// After that time the router refuses all clients. With the default of 0, it keeps serving with the list that it
	// has.
	MaxAccessAge time.Duration
	// Insecure silences the warning about a cluster without authentication. Without it, the [Daemon] also refuses the
	// clients of such a cluster that are beyond loopback and have no certificate or credentials.
	Insecure bool
	// Log may be nil, which disables logging.
	Log *slog.Logger
	// Placement is the placement driver. If it is nil, the router connects to the addresses in the field PD.
	Placement Placement
	// LocalStore is the store in this process, or nil.
	LocalStore LocalStore
	// Listen and Dial let the simulator and tests supply their own network for all of the router's connections.
	Listen listen.Func
	Dial   dial.Func
}

// DefaultConfig returns the values that unset fields get. The flags take their defaults from it.
func DefaultConfig() Config { return Config{}.withDefaults() }

func (c Config) withDefaults() Config {
	for _, p := range c.ports() {
		*p.addr, *p.maxClients = cmp.Or(*p.addr, p.defaultAddr), cmp.Or(*p.maxClients, 10_000)
	}
	c.MaxHeldBytes = cmp.Or(c.MaxHeldBytes, 256<<20)
	c.RedisMaxHeldBytes = cmp.Or(c.RedisMaxHeldBytes, 256<<20)
	c.RedisMaxCursors = cmp.Or(c.RedisMaxCursors, 65_536)
	c.RedisMultiKey = cmp.Or(c.RedisMultiKey, resp.MultiKeyAtomic)
	c.RedisPipelines = cmp.Or(c.RedisPipelines, resp.PipelinesOrdered)
	c.SentinelMasterAddr = cmp.Or(c.SentinelMasterAddr, Off)
	c.SentinelReplicaAddr = cmp.Or(c.SentinelReplicaAddr, Off)
	c.EtcdNamespace = cmp.Or(c.EtcdNamespace, etcd.DefaultNamespace)
	c.EtcdMaxTxnOps = cmp.Or(c.EtcdMaxTxnOps, etcd.DefaultMaxTxnOps)
	c.EtcdMaxRequestBytes = cmp.Or(c.EtcdMaxRequestBytes, etcd.DefaultMaxRequestBytes)
	c.EtcdProgressInterval = cmp.Or(c.EtcdProgressInterval, etcd.DefaultProgressInterval)
	c.MetricsAddr = cmp.Or(c.MetricsAddr, "127.0.0.1:7403")
	if len(c.PD) == 0 {
		c.PD = []string{"127.0.0.1:7510"}
	}
	c.DefaultTimeout = cmp.Or(c.DefaultTimeout, 10*time.Second)
	c.MaxInflight = cmp.Or(c.MaxInflight, 16384)
	c.MaxInflightBytes = cmp.Or(c.MaxInflightBytes, 256<<20)
	c.MaxQueueDelay = cmp.Or(c.MaxQueueDelay, 250*time.Millisecond)
	c.SlowRequest = cmp.Or(c.SlowRequest, time.Second)
	c.MaxInflightPerStream = cmp.Or(c.MaxInflightPerStream, 4096)
	c.MaxInflightPerStore = cmp.Or(c.MaxInflightPerStore, 8192)
	c.StreamsPerStore = cmp.Or(c.StreamsPerStore, 1)
	c.MaxScans = cmp.Or(c.MaxScans, 64)
	c.ScanSendTimeout = cmp.Or(c.ScanSendTimeout, 30*time.Second)
	c.ScanWindowBytes = cmp.Or(c.ScanWindowBytes, 8<<20)
	c.MaxWatches = cmp.Or(c.MaxWatches, 10_000)
	c.WatchRingBytes = cmp.Or(c.WatchRingBytes, 64<<20)
	c.StopTimeout = cmp.Or(c.StopTimeout, 4*time.Second)
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	return c
}

// DivideMemory divides the given amount of memory among the router's budgets. It sets c.Memory, and fills in the
// memory-dependent limits that are still zero, such as MaxInflightBytes and MaxClients.
func (c *Config) DivideMemory(total memory.Size) memory.Plan {
	m := &memory.Router{
		Requests: memory.Size(c.MaxInflightBytes), Responses: memory.Size(c.MaxHeldBytes),
		Redis: memory.Size(c.RedisMaxHeldBytes), HTTP: memory.Size(c.HTTPMaxBodyBytes),
		ScanWindow: memory.Size(c.ScanWindowBytes), WatchRing: memory.Size(c.WatchRingBytes),
		GRPCClients: c.MaxClients, RedisClients: c.RedisMaxClients, HTTPClients: c.HTTPMaxClients,
		EtcdClients: c.EtcdMaxClients, Etcd: c.withDefaults().EtcdAddr != Off, EtcdOvercommits: c.EtcdCreateNamespace,
		Watches: c.MaxWatches, Scans: c.withDefaults().MaxScans, OpenFiles: openFiles(), Cores: runtime.GOMAXPROCS(0),
	}
	plan := m.Divide(total)
	c.MaxInflightBytes, c.MaxHeldBytes = int64(m.Requests), int64(m.Responses)
	c.RedisMaxHeldBytes, c.HTTPMaxBodyBytes = int64(m.Redis), int64(m.HTTP)
	c.ScanWindowBytes, c.WatchRingBytes = int(m.ScanWindow), int(m.WatchRing)
	c.MaxClients, c.RedisMaxClients, c.HTTPMaxClients = m.GRPCClients, m.RedisClients, m.HTTPClients
	c.EtcdMaxClients, c.MaxWatches, c.Memory = m.EtcdClients, m.Watches, m
	return plan
}

// watchBufferBytes bounds the streams, long keys and queues of watches. Without a plan, it suffices for the default MaxWatches.
func (c Config) watchBufferBytes() int64 {
	if c.Memory == nil {
		return 1 << 30
	}
	return int64(c.Memory.WatchBuffers)
}

// openFiles returns how many files the process may open, or zero if that is unknown.
func openFiles() int {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return 0
	}
	return int(min(limit.Cur, math.MaxInt32))
}

// FitConnections lowers the limits on client connections in proportion, until their sum does not exceed the given
// maximum. It returns the original sum. Call it after DivideMemory.
func (c *Config) FitConnections(most int) (wanted int) {
	limits := map[*int]bool{} // some ports share a limit
	for _, p := range c.ports() {
		limits[p.maxClients] = true
		if !p.isOff() {
			wanted += *p.maxClients
		}
	}
	if wanted > most {
		for clients := range limits {
			*clients = max(1, *clients*most/wanted)
		}
	}
	return wanted
}

// Check validates the settings as New does, but opens no port or connection.
func (c Config) Check() error { return c.withDefaults().validate() }

func (c Config) validate() error {
	for _, p := range c.ports() {
		if *p.maxClients < 1 && !p.isOff() {
			return fmt.Errorf("--%s is %d: give a positive number", p.ClientsFlag, *p.maxClients)
		}
		if err := keyspace.CheckName(p.namespace); err != nil && p.namespace != "" {
			return fmt.Errorf("--%s: %w", p.NamespaceFlag, err)
		}
	}
	for name, n := range map[string]int{
		"max-inflight": c.MaxInflight, "max-inflight-per-stream": c.MaxInflightPerStream,
		"max-inflight-bytes": int(c.MaxInflightBytes), "max-inflight-per-store": c.MaxInflightPerStore,
		"max-scans": c.MaxScans, "scan-window-bytes": c.ScanWindowBytes,
		"max-watches": c.MaxWatches,
	} {
		if n < 1 {
			return fmt.Errorf("--%s is %d: give a positive number", name, n)
		}
	}
	if c.MaxHeldBytes < callstream.MaxMessageBytes {
		return fmt.Errorf("--max-held-bytes is %d: give at least %d, the size of one answer", c.MaxHeldBytes, callstream.MaxMessageBytes)
	}
	if c.DefaultTimeout < time.Millisecond {
		return fmt.Errorf("--default-timeout is %v: give at least 1ms", c.DefaultTimeout)
	}
	if c.WriteInterval < 0 || c.WriteInterval > maxWriteInterval {
		return fmt.Errorf("--write-interval is %v: give 0 to %v, such as 5ms", c.WriteInterval, maxWriteInterval)
	}
	if c.MaxQueueDelay < time.Millisecond {
		return fmt.Errorf("--max-queue-delay is %v: give at least 1ms", c.MaxQueueDelay)
	}
	if c.MaxAccessAge != 0 && c.MaxAccessAge < minAccessAge {
		return fmt.Errorf("--max-access-age is %v: give at least %v, or 0 for no limit", c.MaxAccessAge, minAccessAge)
	}
	if c.StopTimeout < 0 || c.LeaveDelay < 0 {
		return errors.New("--stop-timeout or --leave-delay is negative")
	}
	if c.StreamsPerStore < 1 || c.StreamsPerStore > 4 {
		return fmt.Errorf("--streams-per-store is %d: give 1 to 4", c.StreamsPerStore)
	}
	if err := address.Form(address.Collector).Check("--otlp-endpoint", c.OTLPEndpoint); err != nil && c.OTLPEndpoint != "" {
		return err
	}
	for name, value := range c.Labels {
		if !utf8.ValidString(name + "=" + value) {
			return fmt.Errorf("--label %q is not UTF-8", name+"="+value)
		}
		if strings.TrimSpace(name) == "" {
			return errors.New("--label has an empty name: write name=value")
		}
	}
	if err := cmp.Or(c.checkHosts(), c.checkEtcd()); err != nil {
		return err
	}
	if c.RedisAddr == Off && c.SentinelAddr != Off {
		return errors.New("--sentinel-addr names the Redis port, but --redis-addr is off: set both or neither")
	}
	if c.SentinelAddr == Off && c.SentinelMasterAddr != Off {
		return errors.New("--sentinel-master-addr gets its role from Sentinel, but --sentinel-addr is off: set both or neither")
	}
	if c.SentinelAddr == Off && c.SentinelReplicaAddr != Off {
		return errors.New("clients find --sentinel-replica-addr through Sentinel, but --sentinel-addr is off: set both or neither")
	}
	if c.RedisAddr == Off {
		return nil
	}
	return resp.Config{
		MaxClients: c.RedisMaxClients, MaxHeldBytes: c.RedisMaxHeldBytes, MaxCursors: c.RedisMaxCursors, KeyspaceEvents: c.RedisKeyspaceEvents,
		MultiKey: c.RedisMultiKey, Pipelines: c.RedisPipelines,
	}.CheckLimits()
}
