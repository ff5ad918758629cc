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
	// Fetch reads some records of one shard.
	Fetch func(context.Context, *kvpb.FetchRequest) ([]*kvpb.GetResponse, error)
	Log   *slog.Logger
}

// Scan calls "visit" for each key that lies in the key range s and in the hash range, until "visit" returns false.
// The records have no values. They include their sizes if "sized" is true.
type Scan func(ctx context.Context, s guard.Span, hashes partition.Range, sized bool, visit func(*kvpb.Record) bool) error

const (
	// routinePause is the time between two reads of all namespaces' sizes from the shards.
	routinePause = 10 * time.Second
	// tick is how often the Counter checks whether it must read the size of any namespace.
	tick = time.Second
	// maxAverageTTL caps the reported average TTL, so that it fits a time.Duration.
	maxAverageTTL = 250 * 365 * 24 * time.Hour
)

// These constants limit the reads of the heads of etcds: those under way at once, the heads in each, and its time.
const (
	maxHeadReads = 16
	headsPerRead = 1024
	headTimeout  = 3 * time.Second
)

// If the shards do not keep track of a namespace's size, the router scans the keys to count them. These constants
// limit those scans.
const (
	// maxScans is how many scans may run at once. It is more than 1, so that a long scan does not hold up short
	// scans.
	maxScans = 4
	// A scan counts up to maxExactKeys keys of a namespace one by one. Counting that many takes a few seconds. If a
	// larger namespace spans several shards, its size is extrapolated from one shard.
	maxExactKeys = 1 << 20

	// These constants limit the scans that run when a client asks for a namespace's size. Each namespace has a token
	// bucket that fills with elapsed time, up to askedBurst. A scan costs pausePerAskedScan times its duration. For
	// example, a scan of 1 ms costs 20 ms, so a full bucket allows 250 such scans in a row.
	pausePerAskedScan = 20
	askedBurst        = 5 * time.Second

	// These constants limit the periodic scans that count the keys of namespaces. A namespace is being scanned for
	// about 1/pausePerRoutineScan of the time by each router that counts for the cluster. It also averages at most
	// one scan per routineGap, summed over all namespaces.
	pausePerRoutineScan = 200
	routineGap          = 100 * time.Millisecond

	// After scanning a namespace's keys, the router pauses for a multiple of the scan's duration, to limit the load.
	// But a failed scan usually causes little load. So it counts as having taken at most maxFailedScan.
	maxFailedScan = 100 * time.Millisecond
)
