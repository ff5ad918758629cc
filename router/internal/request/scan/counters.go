package scan

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
)

// ReadCounters returns the storage usage of each namespace, summed from the counters that shards keep. It implements
// guard.ReadCounters. Each shard's read is linearizable, but different shards are read at different moments. If a
// shard fails, only the namespaces with a part in that shard get an error.
func (s *Scanner) ReadCounters(ctx context.Context, namespaces ...keyspace.Namespace) []guard.Counters {
	counts := newCounts(namespaces)
	for some := range slices.Chunk(counts, command.MaxCountedNamespaces) {
		s.count(ctx, some)
	}
	return awaitCounts(ctx, counts)
}

// GatherCounters is like ReadCounters, but calls that arrive within gatherTime share their requests. Each call still
// waits only for the shards of its own namespaces.
func (s *Scanner) GatherCounters(ctx context.Context, namespaces ...keyspace.Namespace) []guard.Counters {
	counts := newCounts(namespaces)
	s.gather(counts...)
	return awaitCounts(ctx, counts)
}

// CountCache gathers the size of a cache, and makes the stores go on recording the use of its keys. It returns false
// if that has failed anywhere.
func (s *Scanner) CountCache(ctx context.Context, n keyspace.Namespace) (size keys.Amount, ok bool) {
	c := newCount(n)
	c.isCache = true
	s.gather(c)
	got := c.await(ctx)
	return got.Total(), got.Err == nil && !c.unmerged
}

// ReadRemovals returns the keys of a namespace that the leaders of its shards have evicted or found expired. It
// returns false if a store has not said so.
func (s *Scanner) ReadRemovals(ctx context.Context, n keyspace.Namespace) (removals []*kvpb.Removals, ok bool) {
	c := newCount(n)
	c.onlyRemovals = true
	s.count(ctx, []*namespaceCount{c})
	return c.removals, c.result.Err == nil && !c.unmerged
}

// namespaceCount is one caller's wish for the counters of one namespace. A [counterRound] owns it until "done" is closed.
type namespaceCount struct {
	prefix  []byte
	isCache bool
	// onlyRemovals is set if the caller needs no counters. Such a count is alone in its round.
	onlyRemovals bool

	open     int // the reads that have yet to answer for it
	result   guard.Counters
	removals []*kvpb.Removals
	unmerged bool // a store has not served a merged read
	done     chan struct{}
}

func newCount(n keyspace.Namespace) *namespaceCount {
	return &namespaceCount{prefix: n.Prefix(), done: make(chan struct{})}
}

func newCounts(namespaces []keyspace.Namespace) (counts []*namespaceCount) {
	for _, n := range namespaces {
		counts = append(counts, newCount(n))
	}
	return counts
}

func (c *namespaceCount) await(ctx context.Context) guard.Counters {
	select {
	case <-c.done:
		return c.result
	case <-ctx.Done():
		return guard.Counters{Err: ctx.Err()}
	}
}

func awaitCounts(ctx context.Context, counts []*namespaceCount) []guard.Counters {
	results := make([]guard.Counters, len(counts))
	for i, c := range counts {
		results[i] = c.await(ctx)
	}
	return results
}

// gatheredCounts holds the counts whose round has not begun. None joins a running round, which may miss its writes.
type gatheredCounts struct {
	mu      sync.Mutex
	waiting []*namespaceCount
}

func (s *Scanner) gather(counts ...*namespaceCount) {
	g := &s.gatheredCounts
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.waiting) == 0 {
		time.AfterFunc(gatherTime, s.countGathered)
	}
	g.waiting = append(g.waiting, counts...)
}

func (s *Scanner) countGathered() {
	g := &s.gatheredCounts
	g.mu.Lock()
	counts := g.waiting
	g.waiting = nil
	g.mu.Unlock()
	for some := range slices.Chunk(counts, command.MaxCountedNamespaces) {
		go s.count(context.Background(), some) // The deadlines of its requests end the round.
	}
}
