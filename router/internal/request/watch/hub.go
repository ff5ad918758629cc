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
// not change. So each shard's changes are read only once, by a cursor that all watches share (F14). An index finds
// the watches of a changed key. A watch that is up to date need not track its progress, because its position is
// simply that of the cursors.
type Hub struct {
	config Config
	index  *index
	slots  budget.Shared // limits the number of watches; each watch takes one slot
	// buffers has the bytes that slots do not cover.
	buffers budget.Shared
	// wide is the interest of the watches that span all shards. Each cursor has that of the others.
	wide    *interest
	surveys surveys
	values  *values
	metrics metrics
	// "trusted" is the context for the requests that the router makes on behalf of all watches. Such requests skip
	// permission checks. "running" is derived from it, and is cancelled when the router stops serving watches.
	trusted, running context.Context
	stop             context.CancelFunc
	// passedBytes tells Hub.Run to renew the resume tokens of idle watches before they expire. It is how many bytes
	// of changes one shard has produced since the last renewal. It is set only when that amount reaches
	// idleTokenBytes.
	passedBytes atomic.Int64
	round       atomic.Uint64 // incremented each time that all watches are sent a resume token
	tokenTimers tokenTimers
	// allCursors holds one cursor per shard. Watches that span all shards share this slice, and so need no copy of
	// their own.
	allCursors atomic.Pointer[[]*cursor]

	mu      sync.Mutex
	cursors map[partition.Range]*cursor
}

// NewHub returns a Hub and registers its metrics. The caller must then call Run.
func NewHub(c Config) *Hub {
	h := &Hub{config: c, index: newIndex(), trusted: guard.Trusted(context.Background()), cursors: map[partition.Range]*cursor{}}
	h.wide, h.surveys.newest = newInterest(), map[subject]*survey{}
	h.slots.Max = int64(c.MaxWatches)
	h.slots.Join(c.Account)
	h.buffers.Max = c.BufferBytes
	h.buffers.Join(c.BufferAccount)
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
		// When the access policy changes, make all watches send a resume token. A watch checks its permissions before
		// it sends, so even an idle watch ends if it has lost them.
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

// acquire returns the cursor of the shard with this hash range, and starts it if necessary. The caller must release the
// cursor.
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

// share lets all watches that cover every shard use the same slice of cursors. If the cached slice h.allCursors equals
// the argument, share returns the cached slice. Otherwise it caches and returns the argument.
func (h *Hub) share(cursors []*cursor) []*cursor {
	if last := h.allCursors.Load(); last != nil && slices.Equal(*last, cursors) {
		return *last
	}
	h.allCursors.Store(&cursors)
	return cursors
}

// unlist unregisters the cursor, so that no further watch can attach to it. It does nothing and returns false if the
// cursor is in use, unless evenIfUsed is set.
func (h *Hub) unlist(c *cursor, evenIfUsed bool) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !evenIfUsed && c.users.Load() > 0 {
		return false
	}
	if h.cursors[c.hashes] == c {
		delete(h.cursors, c.hashes)
		h.allCursors.Store(nil) // otherwise this slice would keep c and its buffered changes in memory
	}
	return true
}

// shards returns the hash range of each shard that overlaps the given range.
func (h *Hub) shards(of partition.Range) ([]partition.Range, *kvpb.ErrorDetail) {
	table, d := h.config.Calls.Dispatcher.Routes()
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

// ringShare returns the size in bytes of one buffer of changes. The router keeps two such buffers per shard, together
// called a ring. One holds the newest changes, and the other holds older changes for lagging watches.
func (h *Hub) ringShare() int {
	table, d := h.config.Calls.Dispatcher.Routes()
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

// pageBytes returns how many bytes of changes to ask a store for in one request.
func (h *Hub) pageBytes() int { return min(max(h.ringShare()/4, minPageBytes), maxPageBytes) }

// fetch requests a page of changes for a range of hashes. It retries for up to Config.Timeout.
func (h *Hub) fetch(ctx context.Context, hashes partition.Range, r *kvpb.FeedPageRequest) (*kvpb.FeedPageResponse, *kvpb.ErrorDetail) {
	return h.fetchUntil(ctx, hashes, r, time.Now().Add(h.config.Timeout))
}

func (h *Hub) fetchUntil(ctx context.Context, hashes partition.Range, r *kvpb.FeedPageRequest, deadline time.Time) (*kvpb.FeedPageResponse, *kvpb.ErrorDetail) {
	r.Range = &metapb.HashRange{First: uint32(hashes.First), Last: uint32(hashes.Last)}
	r.MaxBytes, r.WithCommits = uint32(h.pageBytes()), true
	responses := make(chan *kvpb.Response, 1)
	for {
		h.config.Calls.Dispatcher.StartFeedPage(ctx, r, deadline, func(response *kvpb.Response) { responses <- response })
		select {
		case response := <-responses:
			if d := response.GetError(); d.GetReason() != kvpb.Reason_REASON_BUSY || time.Until(deadline) < busyPause {
				return response.GetFeedPage(), d
			}
		case <-ctx.Done():
			return nil, canceled()
		}
		pause(ctx, busyPause)
	}
}

func canceled() *kvpb.ErrorDetail {
	return kvpb.Detail(kvpb.Reason_REASON_DEADLINE, "the watch was canceled")
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
