package router

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/net/address"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/process/telemetry"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/routing/routes"
)

// Placement is the router's interface to the placement driver.
type Placement interface {
	routes.Source
	// AttachRouter keeps this router listed for Discover until ctx ends.
	AttachRouter(ctx context.Context, self *pdpb.RouterReport) error
}

// Off is the address that disables a listener.
const Off = "off"

// minAccessAge is the lowest Config.MaxAccessAge. Every second the placement driver confirms that the router's list
// of users is current. A few late confirmations must not make the router refuse its clients.
const minAccessAge = 5 * time.Second

// maxWriteInterval is the highest Config.WriteInterval. The interval also delays the requests by which watches
// read changes, and those must arrive while the leader still has the changes in memory (F6).
const maxWriteInterval = 20 * time.Millisecond

// maxWatchTimeout is how long a shard may be unavailable before the watches on its keys end. Their clients then learn
// of the outage, and try another router.
const maxWatchTimeout = 5 * time.Second

// remeasureAfter is how long a router whose memory is full waits for Go to collect garbage, before the router forces
// a collection.
const remeasureAfter = 2 * time.Second

// memoryWarningEvery is the shortest time between two warnings that the router's memory is full.
const memoryWarningEvery = time.Minute

// Config configures a Router.
//
// The daemon computes the fields marked "derived from --memory" in internal/process/memory/router.go. Their fixed
// defaults apply only to other callers, such as tests.
type Config struct {
	// Memory bounds the sum of the byte limits below. DivideMemory sets it. Default: the limits are independent.
	Memory *memory.Router
	// Addr serves gRPC. Default 127.0.0.1:7400.
	Addr string
	// MaxClients bounds the connections of gRPC clients. A connection over the limit has its calls answered BUSY, and
	// is closed. Default: derived from --memory, or 10,000.
	MaxClients int
	// MaxHeldBytes bounds the large responses that gRPC clients have not read. Beyond the limit, reads fail with
	// BUSY. Default: derived from --memory, or 256 MiB.
	MaxHeldBytes int64
	// RedisAddr serves the Redis protocol. Default 127.0.0.1:7401; Off disables it.
	RedisAddr string
	// RedisMaxClients bounds the connections of Redis clients. Default: derived from --memory, or 10,000.
	RedisMaxClients int
	// RedisMaxHeldBytes bounds the large commands and answers of all Redis clients together. Beyond the limit they
	// are refused. Default: derived from --memory, or 256 MiB.
	RedisMaxHeldBytes int64
	// RedisMaxCursors bounds the stored SCAN cursors. Default 65,536. Evicting a cursor ends its
	// scan.
	RedisMaxCursors int
	// RedisAllowFlush allows FLUSHALL in the root namespace, and FLUSHDB in database 0 of that namespace.
	RedisAllowFlush bool
	// RedisSplitMulti lets EXEC run a separate transaction for each hash tag, instead of a single transaction over
	// all its keys.
	RedisSplitMulti bool
	// RedisMultiKey is how MSET, MGET, DEL and the like treat their keys: "atomic", the default, or "per-key".
	RedisMultiKey string
	// RedisPipelines is how pipelined commands on different keys run: "concurrent", the default, or "ordered".
	RedisPipelines string
	// RedisNamespace is the namespace of a Redis client if neither its user nor its token specifies a namespace.
	// Default: the root namespace.
	RedisNamespace string
	// RedisKeyspaceEvents is the value of notify-keyspace-events for namespaces that have not set their own. Default:
	// no events.
	RedisKeyspaceEvents string
	// SentinelAddr serves the discovery commands of Redis Sentinel. Default Off. It requires that RedisAddr is on.
	// The limit RedisMaxClients applies to this port separately.
	SentinelAddr string
	// SentinelMasterAddr is a further Redis port, which Sentinel announces in place of RedisAddr. Default Off,
	// because a firewall must let clients reach it. It needs SentinelAddr.
	SentinelMasterAddr string
	// SentinelReplicaAddr is a further Redis port, which Sentinel lists as a replica. Default Off. It
	// needs SentinelAddr.
	SentinelReplicaAddr string
	// SentinelNoPassword lets clients without credentials use the Sentinel port.
	SentinelNoPassword bool
	// HTTPAddr serves HTTP/JSON. Default 127.0.0.1:7402; Off disables it.
	HTTPAddr string
	// HTTPMaxClients bounds the connections of HTTP clients. Default: derived from --memory, or 10,000.
	HTTPMaxClients int
	// HTTPMaxBodyBytes bounds the bodies of all HTTP clients together. Default: derived from --memory, or 256 MiB.
	HTTPMaxBodyBytes int64
	// HTTPHosts, unless empty, restricts the host names that the HTTP listener accepts. The name localhost and the
	// names in the field ConsoleHosts are accepted too.
	HTTPHosts []string
	// NoConsole turns off the console, which the HTTP listener otherwise serves at /console/.
	NoConsole bool
	// ConsoleHosts are the names under which other machines may open the console without a login.
	ConsoleHosts []string
	// AdminActions lets administrators change the cluster in the console. In a cluster without authentication, it
	// also lets every client close the connections of other clients.
	AdminActions bool
	// MetricsAddr serves metrics, health and profiles. Default 127.0.0.1:7403.
	MetricsAddr string
	// MetricsReach says from where metrics and profiles can be read.
	MetricsReach telemetry.Reach
	// OTLPEndpoint is the OpenTelemetry collector that gets the spans of sampled calls. Default: no tracing.
	OTLPEndpoint string
	// Advertise is the address that Discover gives to clients. Default: the address to which the gRPC listener is
	// bound.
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
	// MaxQueueDelay is how long requests may wait in the router to be sent to a store. While the wait is longer, new
	// requests for that store are answered BUSY. Default 250 ms.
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
	// MaxInflightPerStore bounds the requests in flight to one store, per stream.
	// Default 8,192.
	MaxInflightPerStore int
	// StreamsPerStore is how many streams the router opens to each store, from 1 to 4. Default 1.
	StreamsPerStore int
	// MaxScans bounds the scans in flight. Default 64. A further scan is answered BUSY.
	MaxScans int
	// ScanSendTimeout is how long a scan waits for its gRPC client to read the next message. After that time the scan
	// fails. Default 30 s.
	ScanSendTimeout time.Duration
	// ScanWindowBytes is the size of one scan's buffer, which is divided among the shards. Records larger than a
	// shard's part come one at a time, so the true bound is this size plus one record per shard. Default: derived
	// from --memory, or 8 MiB.
	ScanWindowBytes int
	// MaxWatches bounds the open watches. A further watch is answered BUSY. Default: derived from --memory, or
	// 10,000.
	MaxWatches int
	// WatchRingBytes bounds the recent changes that are kept for watches that fall behind. Default: derived from
	// --memory, or 64 MiB.
	WatchRingBytes int
	// LeaveDelay is how long a stopping router keeps serving, so that load balancers have time to notice the stop.
	// During that time the router reports that it is not ready, and Discover omits it. Default 0.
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
	// Insecure silences the warning about a cluster without authentication.
	Insecure bool
	// Log may be nil, which disables logging.
	Log *slog.Logger
	// Placement is the placement driver. If it is nil, the router connects to the addresses in the field PD.
	Placement Placement
	// LocalStore is the store in this process, or nil.
	LocalStore LocalStore
}

// DefaultConfig returns the values that unset fields get. The flags take their defaults from it.
func DefaultConfig() Config { return Config{}.withDefaults() }

func (c Config) withDefaults() Config {
	c.Addr = cmp.Or(c.Addr, "127.0.0.1:7400")
	c.MaxClients = cmp.Or(c.MaxClients, 10_000)
	c.MaxHeldBytes = cmp.Or(c.MaxHeldBytes, 256<<20)
	c.RedisAddr = cmp.Or(c.RedisAddr, "127.0.0.1:7401")
	c.RedisMaxClients = cmp.Or(c.RedisMaxClients, 10_000)
	c.RedisMaxHeldBytes = cmp.Or(c.RedisMaxHeldBytes, 256<<20)
	c.RedisMaxCursors = cmp.Or(c.RedisMaxCursors, 65_536)
	c.RedisMultiKey = cmp.Or(c.RedisMultiKey, resp.MultiKeyAtomic)
	c.RedisPipelines = cmp.Or(c.RedisPipelines, resp.PipelinesConcurrent)
	c.SentinelAddr = cmp.Or(c.SentinelAddr, Off)
	c.SentinelMasterAddr = cmp.Or(c.SentinelMasterAddr, Off)
	c.SentinelReplicaAddr = cmp.Or(c.SentinelReplicaAddr, Off)
	c.HTTPAddr = cmp.Or(c.HTTPAddr, "127.0.0.1:7402")
	c.HTTPMaxClients = cmp.Or(c.HTTPMaxClients, 10_000)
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

// DivideMemory divides the router's memory among its budgets. It sets the field Memory, and each field marked
// "derived from --memory" that is still zero.
func (c *Config) DivideMemory(total memory.Size) memory.Plan {
	m := &memory.Router{
		Requests: memory.Size(c.MaxInflightBytes), Responses: memory.Size(c.MaxHeldBytes),
		Redis: memory.Size(c.RedisMaxHeldBytes), HTTP: memory.Size(c.HTTPMaxBodyBytes),
		ScanWindow: memory.Size(c.ScanWindowBytes), WatchRing: memory.Size(c.WatchRingBytes),
		GRPCClients: c.MaxClients, RedisClients: c.RedisMaxClients, HTTPClients: c.HTTPMaxClients,
		Watches: c.MaxWatches, Scans: c.withDefaults().MaxScans,
	}
	plan := m.Divide(total)
	c.MaxInflightBytes, c.MaxHeldBytes = int64(m.Requests), int64(m.Responses)
	c.RedisMaxHeldBytes, c.HTTPMaxBodyBytes = int64(m.Redis), int64(m.HTTP)
	c.ScanWindowBytes, c.WatchRingBytes = int(m.ScanWindow), int(m.WatchRing)
	c.MaxClients, c.RedisMaxClients, c.HTTPMaxClients = m.GRPCClients, m.RedisClients, m.HTTPClients
	c.MaxWatches, c.Memory = m.Watches, m
	return plan
}

// FitConnections lowers the limits on client connections in proportion, until their sum does not exceed the given
// maximum. It returns the original sum. Call it after DivideMemory.
func (c *Config) FitConnections(most int) (wanted int) {
	wanted = c.MaxClients
	for _, listener := range []struct {
		addr    string
		clients int
	}{{c.RedisAddr, c.RedisMaxClients}, {c.SentinelAddr, c.RedisMaxClients}, {c.HTTPAddr, c.HTTPMaxClients}} {
		if listener.addr != Off {
			wanted += listener.clients
		}
	}
	if wanted > most {
		for _, clients := range []*int{&c.MaxClients, &c.RedisMaxClients, &c.HTTPMaxClients} {
			*clients = max(1, *clients*most/wanted)
		}
	}
	return wanted
}

// Check validates the settings as New does, but opens no port or connection.
func (c Config) Check() error { return c.withDefaults().validate() }

func (c Config) validate() error {
	for name, n := range map[string]int{
		"max-clients": c.MaxClients, "http-max-clients": c.HTTPMaxClients,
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
	if err := keyspace.CheckName(c.RedisNamespace); err != nil && c.RedisNamespace != "" {
		return fmt.Errorf("--redis-namespace: %w", err)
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
	if err := c.checkHosts(); err != nil {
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
