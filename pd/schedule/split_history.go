package schedule

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/placement"
)

// History records the cluster's past load for the split scheduler. A split cannot be undone, so only lasting load
// justifies it. A newly elected driver starts with an empty History, and therefore observes the load for split.window
// before it splits anything.
//
// The zero value is empty. A History is owned by the caller of Observe.
type History struct {
	began, last time.Time
	// windows holds the cluster's request counts for consecutive periods, the oldest period first.
	windows []window
	stores  map[ident.StoreID]storeHistory
	// busySince holds the time at which each busy shard became busy. A shard is busy while its request rate is at
	// least split.spread-rate.
	busySince map[ident.ShardID]time.Time
	// namespaceBusySince holds the time at which each busy namespace became busy. A namespace is busy while its
	// request rate is at least Rules.SplitSpreadRate / busyPart. Namespaces that are spread over several shards are
	// not tracked.
	namespaceBusySince map[string]time.Time
	// namespaceHotSince is the same for the rate hotFactor * Rules.SplitSpreadRate.
	namespaceHotSince map[string]time.Time
	// children has the shards whose IDs are above lastOldShard, the highest at the first observation.
	children     map[ident.ShardID]child
	lastOldShard ident.ShardID
}

// window holds the cluster's request counts for one period. "requests" is all work in request units. firstPages counts the requests
// for the first page of a scan. A cluster-wide scan sends one of those to every shard.
type window struct {
	began                time.Time
	requests, firstPages float64
}

// storeHistory holds two counters from a store's last report. firstPages counts the requests for the first page of a
// scan. "overloads" counts the requests refused because of overload. overloadedAt is when the driver last saw such a
// refusal.
type storeHistory struct {
	firstPages, overloads uint64
	overloadedAt          time.Time
}

// Observe adds the load shown in a survey to the history. It should be called about once a second.
func (h *History) Observe(survey *cluster.Survey, rules placement.Rules) {
	if h.began.IsZero() {
		h.began, h.last = survey.At, survey.At
		h.stores = map[ident.StoreID]storeHistory{}
	}
	current := h.currentWindow(survey.At, rules.SplitWindow)
	current.firstPages += float64(h.observeStores(survey))
	current.requests += h.observeShards(survey, rules) * survey.At.Sub(h.last).Seconds()
	h.namespaceBusySince = namespacesAbove(survey, busyNamespaceRate(rules), h.namespaceBusySince)
	h.namespaceHotSince = namespacesAbove(survey, hotFactor*rules.SplitSpreadRate, h.namespaceHotSince)
	h.observeChildren(survey)
	h.last = survey.At
}

func (h *History) currentWindow(now time.Time, length time.Duration) *window {
	h.windows = slices.DeleteFunc(h.windows, func(w window) bool { return now.Sub(w.began) > scanWindows*length })
	if n := len(h.windows); n == 0 || now.Sub(h.windows[n-1].began) >= length {
		h.windows = append(h.windows, window{began: now})
	}
	return &h.windows[len(h.windows)-1]
}

// observeStores saves the latest counters of all stores. It returns the number of requests for a scan's first page
// since the last call. A cluster-wide scan sends such a request to every shard, so each split adds to this load.
func (h *History) observeStores(survey *cluster.Survey) (firstPages uint64) {
	for i := range survey.Stores {
		s := &survey.Stores[i]
		if s.Absent {
			continue
		}
		before, known := h.stores[s.ID]
		next := storeHistory{s.FirstPages, s.Overloads, before.overloadedAt}
		if known {
			firstPages += increase(before.firstPages, s.FirstPages)
			if increase(before.overloads, s.Overloads) > 0 {
				next.overloadedAt = survey.At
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

// observeShards records which shards are busy, and returns the cluster's request units per second.
func (h *History) observeShards(survey *cluster.Survey, rules placement.Rules) (rate float64) {
	busy := map[ident.ShardID]time.Time{}
	for i := range survey.Shards {
		sh := &survey.Shards[i]
		rate += sh.Heat
		if sh.Heat < rules.SplitSpreadRate {
			continue
		}
		since, known := h.busySince[sh.ID]
		if !known {
			since = survey.At
		}
		busy[sh.ID] = since
	}
	h.busySince = busy
	return rate
}

// namespacesAbove returns since when each namespace has had at least the given rate. "before" is the previous result.
func namespacesAbove(survey *cluster.Survey, rate float64, before map[string]time.Time) map[string]time.Time {
	since := map[string]time.Time{}
	for i := range survey.Shards {
		for _, n := range survey.Shards[i].Split.Namespaces {
			if n.Heat >= rate {
				since[n.Name] = cmp.Or(before[n.Name], survey.At)
			}
		}
	}
	return since
}

func (h *History) namespaceBusyFor(name string) time.Duration {
	return h.last.Sub(cmp.Or(h.namespaceBusySince[name], h.last))
}

func (h *History) namespaceHotFor(name string) time.Duration {
	return h.last.Sub(cmp.Or(h.namespaceHotSince[name], h.last))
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

// overloadedWithin reports whether a store has refused a request within the last d because it was overloaded.
func (h *History) overloadedWithin(store ident.StoreID, d time.Duration) bool {
	at := h.stores[store].overloadedAt
	return !at.IsZero() && h.last.Sub(at) < d
}

// scans returns the load that cluster-wide scans cause. Each such scan requests a first page of keys from every
// shard.
//   - "share" is the fraction of all work that goes into first pages, at one request unit each.
//   - "rate" is the number of first pages per second.
//   - "over" is the length of the measured period.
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
	// Divide by the larger count, so that the share cannot exceed 1. firstPages can be the larger one, because it
	// includes scans served by followers, and "requests" does not.
	return firstPages / max(requests, firstPages), firstPages / over.Seconds(), over
}
