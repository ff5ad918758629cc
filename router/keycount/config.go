package keycount

import (
	"context"
	"log/slog"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/guard"
	"github.com/miruvor/miruvor/router/routes"
	"github.com/miruvor/miruvor/shard/partition"
)

// Config connects a Counter to its router. All fields are required.
type Config struct {
	Guard  *guard.Guard
	Routes *routes.Cache
	Scan   Scan
	Log    *slog.Logger
}

// Scan calls visit for each key of a span that has one of the hashes, until visit returns false. The
// records have no values; with sized they have their sizes.
type Scan func(ctx context.Context, s guard.Span, hashes partition.Range, sized bool, visit func(*kvpb.Record) bool) error

const (
	// maxCounts run at once, so that a long count does not hold up the short ones.
	maxCounts = 4
	// maxExactKeys take a few seconds. Beyond them, a spread namespace is estimated from one shard.
	maxExactKeys = 1 << 20

	// Clients can make a namespace be counted for 1/pausePerAskedCount of the time. They may save up
	// askedBurst of the pauses, so that a small namespace is counted at each call.
	pausePerAskedCount = 20
	askedBurst         = 5 * time.Second

	// All routers together count a namespace by themselves for 1/pausePerRoutineCount of the time, and
	// each at most every minRoutinePause. That grows by routineGap for each namespace.
	pausePerRoutineCount = 200
	minRoutinePause      = 10 * time.Second
	routineGap           = 100 * time.Millisecond

	// maxFailedCount is the most that a failed count adds to a pause: it was mostly waiting.
	maxFailedCount = 100 * time.Millisecond
	// tick is how often the Counter looks for work.
	tick = time.Second
)
