package tracing

import (
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/net/dial"
)

// Config configures a Tracer.
type Config struct {
	// Endpoint is the address of the OpenTelemetry collector, in the format that address.Collector describes. An
	// empty string turns tracing off.
	Endpoint string
	// Dial, if not nil, opens connections in place of the TCP dialer.
	Dial    dial.Func
	Log     *slog.Logger
	Metrics prometheus.Registerer
}

const (
	// maxQueuedSpans bounds the spans that wait for export. Each span has a fixed size, so a full queue takes less
	// than 3 MiB.
	maxQueuedSpans = 16384
	// maxBatchSpans keeps a message far below the 4 MiB that collectors accept.
	maxBatchSpans = 1024
	// batchDelay is how long a finished span waits, so that later spans can be exported in the same batch.
	batchDelay    = 200 * time.Millisecond
	exportTimeout = 5 * time.Second
	// flushTimeout is how long a stopping router tries to send its last spans to a connected collector.
	flushTimeout = 200 * time.Millisecond

	firstReconnectPause = 100 * time.Millisecond
	maxReconnectPause   = 5 * time.Second
)
