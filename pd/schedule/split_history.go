package schedule

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/placement"
)

// History is what the split scheduler remembers of earlier cluster snapshots. A split cannot be undone, so only
// lasting load justifies it. A History lasts for a term. A new leading driver therefore observes the load for
// split.window before it splits anything.
//
// The zero value is empty. A History is owned by the caller of Observe.
type History struct {
	began, last time.Time
	// windows holds the cluster's request counts for consecutive periods, the oldest period first.
	windows []window
	stores  map[ident.StoreID]storeHistory
	// busySince holds, for each busy shard, since when its request rate has stayed at or above split.spread-rate.
	busySince map[ident.ShardID]time.Time
	// namespaceBusySince holds, for each busy namespace that lies in one shard, since when it has been busy. The
	// threshold for a namespace is 1/busyPart of the threshold for a shard.
	namespaceBusySince map[string]time.Time
}

// window counts the requests that stores served during one period, and how many of them were the first pages of scans
// over all shards.
type window struct {
	began                time.Time
	requests, firstPages float64
}

// storeHistory holds a store's latest counters, and when it last refused a request for overload.
type storeHistory struct {
	firstPages, overloads uint64
	overloadedAt          time.Time
}

// Observe adds a cluster snapshot. It should be called about once a second.
func (h *History) Observe(snap *cluster.Snapshot, rules placement.Rules) {
	if h.began.IsZero() {
		h.began, h.last = snap.At, snap.At
		h.stores = map[ident.StoreID]storeHistory{}
	}
	current := h.currentWindow(snap.At, rules.SplitWindow)
	current.firstPages += float64(h.observeStores(snap))
	current.requests += h.observeShards(snap, rules) * snap.At.Sub(h.last).Seconds()
	h.observeNamespaces(snap, rules)
	h.last = snap.At
}

func (h *History) currentWindow(now time.Time, length time.Duration) *window {
	h.windows = slices.DeleteFunc(h.windows, func(w window) bool { return now.Sub(w.began) > scanWindows*length })
	if n := len(h.windows); n == 0 || now.Sub(h.windows[n-1].began) >= length {
		h.windows = append(h.windows, window{began: now})
	}
	return &h.windows[len(h.windows)-1]
}

// observeStores returns how many first pages of scans over all shards the stores have served since the last call.
func (h *History) observeStores(snap *cluster.Snapshot) (firstPages uint64) {
	for i := range snap.Stores {
		s := &snap.Stores[i]
		if s.Absent {
			continue
		}
		before, known := h.stores[s.ID]
		next := storeHistory{s.FirstPages, s.Overloads, before.overloadedAt}
		if known {
			firstPages += increase(before.firstPages, s.FirstPages)
			if increase(before.overloads, s.Overloads) > 0 {
				next.overloadedAt = snap.At
			}
		}
		h.stores[s.ID] = next
	}
	return firstPages
}

// increase returns the growth of a counter between two readings. A lower second reading means that the counter's
// process has restarted and counts from zero again.
func increase(before, now uint64) uint64 {
	if now < before {
		return now
	}
	return now - before
}

// observeShards records which shards are busy, and returns the cluster's requests per second.
func (h *History) observeShards(snap *cluster.Snapshot, rules placement.Rules) (rate float64) {
	busy := map[ident.ShardID]time.Time{}
	for i := range snap.Shards {
		sh := &snap.Shards[i]
		rate += sh.Heat()
		if sh.Heat() < rules.SplitSpreadRate {
			continue
		}
		since, known := h.busySince[sh.ID]
		if !known {
			since = snap.At
		}
		busy[sh.ID] = since
	}
	h.busySince = busy
	return rate
}

func (h *History) observeNamespaces(snap *cluster.Snapshot, rules placement.Rules) {
	busy := map[string]time.Time{}
	for i := range snap.Shards {
		for _, n := range snap.Shards[i].Split.Namespaces {
			if n.Heat >= busyNamespaceRate(rules) {
				busy[n.Name] = cmp.Or(h.namespaceBusySince[n.Name], snap.At)
			}
		}
	}
	h.namespaceBusySince = busy
}

// namespaceBusyFor is how long a namespace has been busy.
func (h *History) namespaceBusyFor(name string) time.Duration {
	if since, busy := h.namespaceBusySince[name]; busy {
		return h.last.Sub(since)
	}
	return 0
}

// observedFor is how far back the history reaches.
func (h *History) observedFor() time.Duration { return h.last.Sub(h.began) }

// busyFor returns how long a shard's request rate has stayed at or above split.spread-rate.
func (h *History) busyFor(shard ident.ShardID) time.Duration {
	if since, busy := h.busySince[shard]; busy {
		return h.last.Sub(since)
	}
	return 0
}

// overloadedWithin reports whether a store refused a request for overload lately.
func (h *History) overloadedWithin(store ident.StoreID, d time.Duration) bool {
	at := h.stores[store].overloadedAt
	return !at.IsZero() && h.last.Sub(at) < d
}

// scans describes the first pages of scans over all shards. It returns their share of all requests, their number per
// second, and the time over which both were measured.
func (h *History) scans() (share, rate float64, over time.Duration) {
	var requests, firstPages float64
	for _, w := range h.windows {
		requests += w.requests
		firstPages += w.firstPages
	}
	if firstPages == 0 {
		return 0, 0, 0
	}
	over = max(time.Second, h.last.Sub(h.windows[0].began))
	// There can be more first pages than requests: followers serve stale scans too, but only leaders count requests.
	return firstPages / max(requests, firstPages), firstPages / over.Seconds(), over
}
