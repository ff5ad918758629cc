package etcd

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
	core "github.com/miruvor/miruvor/shard/etcd"
)

// Config configures a [Server]. Cluster, and the port's Calls and Guard, are required.
type Config struct {
	calls.Port

	Cluster Cluster
	// MaxTxnOps bounds the comparisons of a Txn, and the operations of each branch.
	MaxTxnOps int
	// MaxRequestBytes bounds an encoded request.
	MaxRequestBytes int
	// ProgressInterval is the time between the progress notifications of an idle watch that has asked for them.
	ProgressInterval time.Duration
	// MaxWatches bounds the watches of all namespaces.
	MaxWatches int
	// WatchBufferBytes bounds the memory of their streams and long keys.
	WatchBufferBytes int64
	// MaxInflight is the dispatcher's bound on the requests of all namespaces.
	MaxInflight int
	// EventBytes bounds the recent events that all namespaces keep for their watches.
	EventBytes int
	// CacheBytes bounds the cached values of all namespaces.
	CacheBytes int
	// MaxReceivingBytes bounds the requests that are being received.
	MaxReceivingBytes int64
	// UnreadResponses bounds the large responses that clients have not read yet.
	UnreadResponses *budget.Budget

	// CreateNamespace, if set, is called for a client whose default namespace does not exist.
	CreateNamespace func(context.Context) error
	// Ready returns why the router cannot serve, or nil.
	Ready func() error
	// CheckHost refuses a Host header under which JSON is not served.
	CheckHost func(header string) *kvpb.ErrorDetail
	// StorageBytes returns the size of a namespace.
	StorageBytes func(context.Context, guard.Namespace) uint64
	// Advertise turns the port's address into the one at which clients reach it.
	Advertise func(addr string) string
	TLS       tlsconfig.Files

	// Recorder samples the calls, and lists those that take SlowRequest or longer. Zero or less lists none.
	Recorder    *load.Recorder
	SlowRequest time.Duration

	Log     *slog.Logger
	Metrics prometheus.Registerer
}

// The defaults of the flags. The limits are etcd's, and the interval is the one that kubeadm gives to etcd.
const (
	DefaultNamespace        = "etcd"
	DefaultMaxTxnOps        = 128
	DefaultMaxRequestBytes  = 3 << 19
	DefaultProgressInterval = 5 * time.Second
)

// The highest values of the flags. A request must fit a command, whose encoding can be a little longer than etcd's.
const (
	MostTxnOps       = core.MaxOps
	MostRequestBytes = core.MaxValue
)

// What the port says about itself.
const (
	// version is that of the API. Kubernetes decides by it which calls it uses.
	version = "3.7.0"
	// raftTerm never changes. Patroni takes a lower term than the last for a stale member.
	raftTerm = 1
)

// The limits of connections (listener.go).
const (
	// handshakeTimeout bounds TLS's handshake and the first bytes, and then HTTP/2's preface or HTTP's headers.
	handshakeTimeout = 10 * time.Second
	// A full table of open files makes Accept fail until a connection closes.
	acceptPause = 50 * time.Millisecond
	// maxStreams bounds the calls of one connection. A client waits beyond it, so the memory of calls is the usual limit.
	maxStreams = 1 << 16
	// callWorkers spare most unary calls the growth of a new goroutine's stack.
	callWorkers = 64
	// plainReadBytes is the read buffer of a connection without TLS. gRPC's 32 KiB would be most of the heap of an idle
	// connection, and an API server has 61 at each router.
	plainReadBytes = 4 << 10
	// The server pings a silent client, so that the watches and locks of a dead one end.
	pingInterval, pingTimeout = time.Minute, 20 * time.Second
	// messageSlackBytes is by how much a message may exceed Config.MaxRequestBytes and still be read, as in etcd.
	messageSlackBytes = 512 << 10
	// While others need the memory of its responses, a call must read paceBytes in each paceInterval (listener_pace.go).
	paceBytes, paceInterval = 256 << 10, 3 * time.Second
)

// The limits of HTTP/2 outside gRPC's own server (listener_opening.go, listener_http.go).
const (
	// maxOpeningBytes has room for the headers of a client's first requests, and the 64 KiB of data that it may send unasked.
	maxOpeningBytes = 128 << 10
	// maxFrameBytes is HTTP/2's default. A connection keeps a buffer for its largest frame.
	maxFrameBytes = 16 << 10
	// The windows bound what a client has sent and no handler has read. A few waiting calls do not fill that of a connection.
	streamWindowBytes, connectionWindowBytes = 128 << 10, 2 << 20
	// http2CallBytes estimates the goroutines and buffers that net/http and gRPC's adapter have for one request.
	http2CallBytes = 48 << 10
	// maxRefusals bounds the refusals that wait for their clients. Further requests are reset without a reason.
	maxRefusals = 256
)

// The limits of one tenant (space_shares.go).
const (
	// An etcd has at most Config.MaxInflight requests under way. Each inflightBytes count as a further request.
	inflightBytes = 1 << 10
	// Its renewals may have 1/renewingPart as many beside them.
	renewingPart = 64
	// maxScanPages bounds the full pages that an etcd scans at once. Shorter ones count in proportion.
	maxScanPages = 8
	// A tenant with at most 1/littlePart of Config.UnreadResponses is neither refused nor disconnected for a shortage.
	littlePart = 64
	// The calls of a tenant that wait for admission hold at most 1/waitingPart of calls.Runner.Held.
	waitingPart = 8
	// busyPatience bounds a call's wait for its admission, and for the end of an overload.
	busyPatience = 5 * time.Second
)

// The limits of the JSON gateway (gateway.go).
const (
	maxHeaderBytes = 32 << 10
	idleTimeout    = 2 * time.Minute
	// Each partBytes of a request or a response must pass within partTimeout.
	partBytes, partTimeout = 64 << 10, 30 * time.Second
	// The rest of a refused request is read up to these bounds.
	maxLingerBytes, lingerTimeout = 16 << 20, 2 * time.Second
	// maxLoginBytes bounds the requests that need no credentials. The longest password fits, even if it is escaped.
	maxLoginBytes = 8 << 10
	// objectBytes estimates the memory of one decoded JSON object.
	objectBytes = 256
	// maxJSONDepth has room for Txns that are nested far deeper than DefaultMaxTxnOps allows.
	maxJSONDepth = 1000
)

func (c Config) withDefaults() Config {
	c.Protocol = protocol.Etcd
	c.Namespace = cmp.Or(c.Namespace, DefaultNamespace)
	c.MaxTxnOps = cmp.Or(c.MaxTxnOps, DefaultMaxTxnOps)
	c.MaxRequestBytes = cmp.Or(c.MaxRequestBytes, DefaultMaxRequestBytes)
	c.ProgressInterval = cmp.Or(c.ProgressInterval, DefaultProgressInterval)
	c.MaxClients = cmp.Or(c.MaxClients, 10_000)
	c.MaxWatches = cmp.Or(c.MaxWatches, 100_000)
	c.WatchBufferBytes = cmp.Or(c.WatchBufferBytes, 1<<30)
	c.MaxInflight = cmp.Or(c.MaxInflight, 16384)
	c.EventBytes = cmp.Or(c.EventBytes, 32<<20)
	c.CacheBytes = cmp.Or(c.CacheBytes, 32<<20)
	c.MaxReceivingBytes = cmp.Or(c.MaxReceivingBytes, 256<<20)
	if c.Calls.Held == nil { // The router has no plan of its memory.
		runner := *c.Calls
		runner.Held = &budget.Budget{Max: c.MaxReceivingBytes}
		c.Calls = &runner
	}
	if c.UnreadResponses == nil {
		c.UnreadResponses = &budget.Budget{Max: 256 << 20}
	}
	if c.Ready == nil {
		c.Ready = func() error { return nil }
	}
	if c.CheckHost == nil {
		c.CheckHost = func(string) *kvpb.ErrorDetail { return nil }
	}
	if c.StorageBytes == nil {
		c.StorageBytes = func(context.Context, guard.Namespace) uint64 { return 0 }
	}
	if c.Advertise == nil {
		c.Advertise = func(addr string) string { return addr }
	}
	if c.Recorder == nil {
		c.Recorder = load.NewRecorder(time.Now())
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.Metrics == nil {
		c.Metrics = prometheus.NewRegistry()
	}
	return c
}
