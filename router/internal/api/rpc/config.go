package rpc

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/net/untrusted"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	pd "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/api/kv"
	"github.com/miruvor/miruvor/router/internal/request/tracing"
	"github.com/miruvor/miruvor/router/internal/request/watch"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
)

// Config configures a Server. This package applies no defaults to it. The settings come from router.Config, which
// documents and validates them, and supplies their defaults.
type Config struct {
	calls.Port

	KV      *kv.Service
	Watches *watch.Hub
	Load    *load.Service
	// Driver is the placement driver to which the calls of miructl are forwarded. If it is nil, these calls are not
	// served.
	Driver *pd.Client
	// UnreadResponses bounds the memory of large responses that clients have not read yet.
	UnreadResponses *budget.Budget
	// Tracer adds the router's spans to the OpenTelemetry traces that clients have started. It may be nil.
	Tracer *tracing.Tracer

	MaxWatches           int
	MaxInflightBytes     int64
	MaxInflightPerStream int
	ScanSendTimeout      time.Duration
	AdminActions         bool
	TLS                  tlsconfig.Files

	Metrics prometheus.Registerer
}

// callWorkers is the size of gRPC's pool of goroutines for serving calls. Without a pool, each call would have to
// grow the stack of a new goroutine. That growth is a tenth of the cost of a unary call. If all workers are busy,
// further calls get new goroutines.
const callWorkers = 256

const (
	// maxStreams bounds the calls that one client's connection may have open.
	maxStreams       = 1 << 10
	handshakeTimeout = 10 * time.Second
)

// These are the gRPC server's keepalive settings. The server closes idle connections, and pings clients to detect
// dead ones.
const (
	maxConnectionIdle = 30 * time.Minute
	pingInterval      = time.Minute
	pingTimeout       = 20 * time.Second
)

const (
	// maxAdminCalls bounds the concurrent calls that the router forwards to the placement driver. Administrators,
	// users with the monitor role, and all other users each have their own limit of this size. So ordinary users
	// cannot crowd out administrators.
	maxAdminCalls = 8
	// These bound the size of a request that is forwarded to the placement driver:
	//   - maxChangeBytes applies to calls that need the admin role. The largest such request holds all users and
	//     roles, in up to 1 MiB.
	//   - maxViewBytes applies to the other calls. The largest such request holds a list of shards.
	maxChangeBytes = 2 << 20
	maxViewBytes   = 64 << 10
)

// maxReceivingBytes returns the size of the memory budget for gRPC requests that are being received. The budget is
// always large enough to decode one message of the maximum size.
func maxReceivingBytes(maxInflightBytes int64) int64 {
	return max(maxInflightBytes, 2*callstream.MaxMessageBytes)
}

func maxUnaryCalls(maxInflightBytes int64) int64 {
	return maxReceivingBytes(maxInflightBytes) / untrusted.CallBytes
}
