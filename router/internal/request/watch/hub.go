package watch

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/partition"
)

// Hub serves the watches of one router. It is safe for concurrent use.
//
// Ten thousand watches must cost the stores no more than a single watch, and must cost nothing while their keys do
// not change. So all watches share one cursor per shard (F14), and an index finds the watches of a changed key. A
// watch that is up to date need not track its own position, because it has the positions of its cursors.
type Hub struct {
	config  Config
	index   *index
	slots   budget.Shared // limits the number of watches; each watch takes one slot
	values  *values
	metrics metrics
	// trusted is the context of the hub's own requests. The field running is derived from that context, and is
	// cancelled when the hub stops.
	trusted, running context.Context
	stop             context.CancelFunc
	// passedBytes is set by a cursor that has read at least idleTokenBytes of changes since all watches were
	// last sent a token.
	passedBytes atomic.Int64
	round       atomic.Uint64 // how often all watches have been sent a token
	tokenTimers tokenTimers
	// allCursors holds the cursors of all shards. Watches that cover all hashes share this one slice, through the
	// method share.
	allCursors atomic.Pointer[[]*cursor]

	mu      sync.Mutex
	cursors map[partition.Range]*cursor
}

// NewHub returns a hub and registers its metrics. The caller must then call Run.
func NewHub(c Config) *Hub {
	h := &Hub{config: c, index: newIndex(), trusted: guard.Trusted(context.Background()), cursors: map[partition.Range]*cursor{}}
	h.slots.Max = int64(c.MaxWatches)
	h.slots.Join(c.Account)
	h.values = newValues(c.RingBytes / valuesShare)
	h.running, h.stop = context.WithCancel(h.trusted)
	h.metrics = newMetrics(c.Metrics, h)
	return h
}

// Run sends resume tokens to idle watches until the given channel is closed. Then it ends all watches with
// SHUTTING_DOWN, each after a last token.
func (h *Hub) Run(stopping <-chan struct{}) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	policy := h.config.Guard.Changed()
	for last := time.Now(); ; {
		select {
		case <-stopping:
			h.index.close()
			for _, w := range h.index.all() {
				w.fail(kvpb.Error(shuttingDown()))
			}
			h.stop()
			return
		// When the policy changes, send all watches a token, because a watch checks its permissions before each
		// token.
		case <-policy:
			policy = h.config.Guard.Changed()
		case <-tick.C:
			if h.passedBytes.Load() < idleTokenBytes && time.Since(last) < idleTokenEvery {
				continue
			}
		}
		last = time.Now()
		h.requestTokens(stopping)
	}
}

func shuttingDown() *kvpb.ErrorDetail {
	return kvpb.Detail(kvpb.Reason_REASON_SHUTTING_DOWN, "this router is stopping: resume the watch on another")
}

func (h *Hub) requestTokens(stopping <-chan struct{}) {
	h.round.Add(1)
	h.passedBytes.Store(0)
	for group := range slices.Chunk(h.index.all(), tokenGroup) {
		for _, w := range group {
			w.requestToken()
		}
		select {
		case <-time.After(tokenGroupPause):
		case <-stopping:
			return
		}
	}
}

// acquire returns the cursor for a shard's hash range, and starts that cursor if necessary. The caller must release
// the cursor.
func (h *Hub) acquire(hashes partition.Range) *cursor {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.cursors[hashes]
	if c == nil {
		c = newCursor(h, hashes)
		h.cursors[hashes] = c
		go c.run()
	}
	c.users.Add(1)
	return c
}

// share lets the watches that cover all hashes use one slice of cursors. It returns h.allCursors if that slice has
// the same elements as the argument. Otherwise it stores the argument in h.allCursors, and returns the argument.
func (h *Hub) share(cursors []*cursor) []*cursor {
	if last := h.allCursors.Load(); last != nil && slices.Equal(*last, cursors) {
		return *last
	}
	h.allCursors.Store(&cursors)
	return cursors
}

// unlist removes a cursor from the hub, so that no further watch acquires it. It does nothing and returns false
// if the cursor is in use, unless evenIfUsed is set.
func (h *Hub) unlist(c *cursor, evenIfUsed bool) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !evenIfUsed && c.users.Load() > 0 {
		return false
	}
	if h.cursors[c.hashes] == c {
		delete(h.cursors, c.hashes)
		h.allCursors.Store(nil) // otherwise the slice would keep the cursor's pages in memory
	}
	return true
}

// shards returns the hash range of each shard that overlaps the given range.
func (h *Hub) shards(of partition.Range) ([]partition.Range, *kvpb.ErrorDetail) {
	table, d := h.config.Dispatcher.Routes()
	if d != nil {
		return nil, d
	}
	var all []partition.Range
	for _, route := range table.Routes() {
		if overlaps(route.Range, of) {
			all = append(all, route.Range)
		}
	}
	return all, nil
}

func overlaps(a, b partition.Range) bool { return a.First <= b.Last && b.First <= a.Last }

func intersection(a, b partition.Range) partition.Range {
	return partition.Range{First: max(a.First, b.First), Last: min(a.Last, b.Last)}
}

// ringShare returns how many bytes one cursor may use for its newest pages of changes. The cursor may use as much
// again for the older pages that it fetches for lagging watches.
func (h *Hub) ringShare() int {
	table, d := h.config.Dispatcher.Routes()
	if d != nil {
		return 0
	}
	return (h.config.RingBytes - h.config.RingBytes/valuesShare) / 2 / len(table.Routes())
}

func (h *Hub) ringBytes() float64 {
	h.mu.Lock()
	cursors := slices.Collect(maps.Values(h.cursors))
	h.mu.Unlock()
	total := 0
	for _, c := range cursors {
		c.mu.Lock()
		total += c.ring.bytes()
		c.mu.Unlock()
	}
	return float64(total)
}

// pageBytes is the size at which a page is full.
func (h *Hub) pageBytes() int { return min(max(h.ringShare()/4, minPageBytes), maxPageBytes) }

// fetch requests a page of changes for a range of hashes. It retries for up to Config.Timeout.
func (h *Hub) fetch(ctx context.Context, hashes partition.Range, r *kvpb.FeedPageRequest) (*kvpb.FeedPageResponse, *kvpb.ErrorDetail) {
	r.Range = &metapb.HashRange{First: uint32(hashes.First), Last: uint32(hashes.Last)}
	r.MaxBytes = uint32(h.pageBytes())
	deadline := time.Now().Add(h.config.Timeout)
	responses := make(chan *kvpb.Response, 1)
	for {
		h.config.Dispatcher.StartFeedPage(ctx, r, deadline, func(response *kvpb.Response) { responses <- response })
		select {
		case response := <-responses:
			if d := response.GetError(); d.GetReason() != kvpb.Reason_REASON_BUSY || time.Until(deadline) < busyPause {
				return response.GetFeedPage(), d
			}
		case <-ctx.Done():
			return nil, kvpb.Detail(kvpb.Reason_REASON_DEADLINE, "the watch was canceled")
		}
		pause(ctx, busyPause)
	}
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
