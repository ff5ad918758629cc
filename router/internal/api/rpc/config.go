package rpc

import (
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/net/untrusted"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	pd "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/request/scan"
	"github.com/miruvor/miruvor/router/internal/request/tracing"
	"github.com/miruvor/miruvor/router/internal/request/watch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
)

// Config configures a Server. It has no defaults. The defaults, documentation and validation of these settings are in
// router.Config.
type Config struct {
	Calls   *calls.Runner
	Scanner *scan.Scanner
	Watches *watch.Hub
	Guard   *guard.Guard
	Load    *load.Service
	// Connections tracks the open connections, so that administrators can list them.
	Connections *load.Connections
	// Driver is the placement driver to which the calls of miructl are forwarded. If it is nil, these calls are not
	// served.
	Driver *pd.Client
	// UnreadResponses is the budget of the large responses that clients have not read.
	UnreadResponses *budget.Budget
	// Gathered bounds the memory of the values that a BatchGet holds while it waits for its remaining values.
	Gathered *calls.GatherLimiter
	// Memory makes the server's memory budgets count towards the router's overall memory limit. It may be zero.
	Memory memory.Accounts
	// Tracer continues the traces of clients. It may be nil.
	Tracer *tracing.Tracer

	MaxClients           int
	MaxWatches           int
	MaxInflightBytes     int64
	MaxInflightPerStream int
	ScanSendTimeout      time.Duration
	AdminActions         bool
	TLS                  tlsconfig.Files

	Log     *slog.Logger
	Metrics prometheus.Registerer
}

// callWorkers is the size of gRPC's goroutine pool. The pool saves growing a new goroutine's stack, which is a tenth
// of the cost of a unary call. Calls beyond the pool get their own goroutines.
const callWorkers = 256

const (
	// maxStreams bounds the calls that one client's connection may have open.
	maxStreams = 1 << 10
	// handshakeTimeout bounds connection setup.
	handshakeTimeout = 10 * time.Second
)

// The server closes idle connections, and pings to detect dead clients.
const (
	maxConnectionIdle = 30 * time.Minute
	pingInterval      = time.Minute
	pingTimeout       = 20 * time.Second
)

const (
	// maxAdminCalls bounds the administrative calls in flight. The limit applies separately to administrators,
	// monitors and other users, so that no group can lock out a more privileged group.
	maxAdminCalls = 8
	// These bound the size of a request that is forwarded to the placement driver. An administrator's largest request
	// holds all users and roles, in up to 1 MiB. Any other user's largest request is a list of shards.
	maxChangeBytes = 2 << 20
	maxViewBytes   = 64 << 10
)

const (
	// maxCutTime bounds how long one CreateCut keeps trying. It outlasts an election, a split, and several of
	// the periods for which a shard refuses cuts after a failed attempt.
	maxCutTime = 30 * time.Second
	// renewPinsEvery is how often a cut's pins (its snapshots of the shards) are renewed. It is a quarter of the time
	// for which stores keep an unused pin (B5).
	renewPinsEvery = 30 * time.Second
)

// maxRenewedCuts bounds the cuts (consistent snapshots of all shards) whose last renewal the router remembers. It is
// far above the number of snapshots that a shard keeps.
const maxRenewedCuts = 64

// maxReceivingBytes returns the memory budget for receiving requests. It always has room to decode the largest
// message.
func maxReceivingBytes(maxInflightBytes int64) int64 {
	return max(maxInflightBytes, 2*callstream.MaxMessageBytes)
}

func maxUnaryCalls(maxInflightBytes int64) int64 {
	return maxReceivingBytes(maxInflightBytes) / untrusted.CallBytes
}
