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

// Scan calls the callback for each key of a span whose hash is in the given range, until the callback returns false.
// The records have no values. If the argument sized is true, they have their sizes.
type Scan func(ctx context.Context, s guard.Span, hashes partition.Range, sized bool, visit func(*kvpb.Record) bool) error

const (
	// routinePause is the time between two reads of all counters, on average.
	routinePause = 10 * time.Second
	// tick is how often the Counter looks for work.
	tick = time.Second
	// maxAverageTTL caps the reported average TTL, so that it fits a time.Duration.
	maxAverageTTL = 250 * 365 * 24 * time.Hour
)

// The limits of scans, which count the keys for which shards keep no counters.
const (
	// maxScans is how many scans may run at once. It is more than 1, so that a long scan does not hold up short
	// scans.
	maxScans = 4
	// maxExactKeys is the most keys that are counted exactly, which takes a few seconds. If the root, or a namespace
	// that is spread over shards, has more keys, its size is estimated from one shard.
	maxExactKeys = 1 << 20

	// The scans that clients ask for may take 1/pausePerAskedScan of the time, for each namespace. Up to
	// askedBurst of idle time is saved up as credit, so that a small namespace is scanned at each call.
	pausePerAskedScan = 20
	askedBurst        = 5 * time.Second

	// The routine scans of a namespace take 1/pausePerRoutineScan of the time, over all routers. The pause between
	// two such scans is at least routineGap times the number of namespaces.
	pausePerRoutineScan = 200
	routineGap          = 100 * time.Millisecond

	// maxFailedScan caps the duration of a failed scan when the following pause is computed. A failed scan has spent
	// most of its time waiting.
	maxFailedScan = 100 * time.Millisecond
)
