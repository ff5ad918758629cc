package rpc

import (
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/net/untrusted"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	pd "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/request/scan"
	"github.com/miruvor/miruvor/router/internal/request/tracing"
	"github.com/miruvor/miruvor/router/internal/request/watch"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
)

// Config configures a Server. This package applies no defaults to it. The settings come from router.Config, which
// documents and validates them, and supplies their defaults.
type Config struct {
	calls.Port

	Scanner *scan.Scanner
	Watches *watch.Hub
	Load    *load.Service
	// Driver is the placement driver to which the calls of miructl are forwarded. If it is nil, these calls are not
	// served.
	Driver *pd.Client
	// UnreadResponses bounds the memory of large responses that clients have not read yet.
	UnreadResponses *budget.Budget
	// Gathered bounds the total memory of the values that calls hold while they wait for slower shards. BatchGet
	// calls and scans share this limit.
	Gathered *calls.GatherLimiter
	// Tracer adds the router's spans to the OpenTelemetry traces that clients have started. It may be nil.
	Tracer *tracing.Tracer

	MaxWatches           int
	MaxInflightBytes     int64
	MaxInflightPerStream int
	ScanSendTimeout      time.Duration
	AdminActions         bool
	TLS                  tlsconfig.Files

	Log     *slog.Logger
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

const (
	// maxCutTime bounds how long CreateCut keeps trying to take a cut. It is long enough to wait out an election or a
	// split. It also covers several attempts and the mandatory pauses between them.
	maxCutTime = 30 * time.Second
	// renewPinsEvery is how often the router tells stores to keep the pins that a client is reading. A pin is a
	// snapshot of one shard. A store drops a pin after four such intervals without a read or a renewal (B5).
	renewPinsEvery = 30 * time.Second
	// renewSnapshotsEvery is the same for a client's snapshot. A store keeps that for 35 s: the 30 s that applications
	// may rely on, this interval, and the 2 s between a client's renewals (B33).
	renewSnapshotsEvery = 3 * time.Second
)

// longSendTimeout replaces Config.ScanSendTimeout for a scan that cannot resume later: that of a cut, of a snapshot, or of
// a watch's state. The buffers hold thousands of records, so a client that reads steadily can accept no message for minutes.
const longSendTimeout = 5 * time.Minute

// maxRenewedCuts bounds the cuts that [renewals] remembers. Beyond it, they are renewed more often.
const maxRenewedCuts = 1 << 14

// maxReceivingBytes returns the size of the memory budget for gRPC requests that are being received. The budget is
// always large enough to decode one message of the maximum size.
func maxReceivingBytes(maxInflightBytes int64) int64 {
	return max(maxInflightBytes, 2*callstream.MaxMessageBytes)
}

func maxUnaryCalls(maxInflightBytes int64) int64 {
	return maxReceivingBytes(maxInflightBytes) / untrusted.CallBytes
}
