package keycount

import (
	"context"
	"log/slog"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
)

// Config connects a Counter to its router. All fields are required.
type Config struct {
	Guard    *guard.Guard
	Routes   *routes.Cache
	Counters guard.ReadCounters
	Scan     Scan
	Log      *slog.Logger
}

// Scan calls visit for each key of a span that has one of the hashes, until visit returns false. The
// records have no values; with sized they have their sizes.
type Scan func(ctx context.Context, s guard.Span, hashes partition.Range, sized bool, visit func(*kvpb.Record) bool) error

const (
	// routinePause is the time between two reads of all counters, on average.
	routinePause = 10 * time.Second
	// tick is how often the Counter looks for work.
	tick = time.Second
	// maxAverageTTL fits a time.Duration.
	maxAverageTTL = 250 * 365 * 24 * time.Hour
)

// For what has no counters.
const (
	// maxScans run at once, so that a long scan does not hold up the short ones.
	maxScans = 4
	// maxExactKeys take a few seconds. Beyond them, the root or a spread namespace is estimated from one shard.
	maxExactKeys = 1 << 20

	// Clients can make a namespace be scanned for 1/pausePerAskedScan of the time. They may save up
	// askedBurst of the pauses, so that a small namespace is scanned at each call.
	pausePerAskedScan = 20
	askedBurst        = 5 * time.Second

	// All routers together scan a namespace by themselves for 1/pausePerRoutineScan of the time. The pause
	// is at least routineGap for each namespace.
	pausePerRoutineScan = 200
	routineGap          = 100 * time.Millisecond

	// maxFailedScan is the most that a failed scan adds to a pause: it was mostly waiting.
	maxFailedScan = 100 * time.Millisecond
)
