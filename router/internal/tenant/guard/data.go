package guard

import (
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// amount is a number of keys and a number of bytes.
type amount struct{ keys, bytes uint64 }

// dataQuota limits the keys and the bytes in some spans. The router has to count them, because stores do not know who
// wrote a key, and expire keys by themselves. It reads the shards' counters for whole namespaces and databases, and
// scans other spans.
//
// A write that can add data is refused once a count has reached the limit. But applications must still be able to
// empty their work queues, which can add a little data. Such writes are accepted up to the ceiling, which is twice
// the limit. A scan stops counting at the ceiling.
type dataQuota struct {
	limit amount // a field that is zero sets no limit
	spans []Span
	// counted holds the spans for which shards keep counters. The field scanned holds the other spans.
	counted countedSpans
	scanned []Span

	keys, bytes atomic.Uint64 // the usage that the last count has found
	uncounted   uncounted     // writes that no count has included yet; used only if bytes are limited
	rounds      countRounds
	cache       *cacheGate // nil unless the namespace evicts
}

// newDataQuota returns a quota whose usage has not been counted yet. The argument cache is the namespace's record if
// the namespace evicts keys, and otherwise nil.
func newDataQuota(limit amount, spans []Span, cache *pdpb.Namespace) *dataQuota {
	q := &dataQuota{
		limit: limit, spans: spans,
		uncounted: uncounted{lengths: map[uint64]uint64{}},
		rounds:    countRounds{needed: newSignal(), written: newSignal(), refused: newSignal()},
	}
	q.counted, q.scanned = divideSpans(spans)
	if cache != nil {
		q.cache = newCacheGate(cache, q)
	}
	return q
}

// ceiling is twice the limit.
func (q *dataQuota) ceiling() amount {
	twice := func(n uint64) uint64 { return 2 * min(n, math.MaxUint64/2) }
	return amount{twice(q.limit.keys), twice(q.limit.bytes)}
}

// reaches reports whether the last count has reached the bound on keys, and the bound on bytes. A bound of zero
// is never reached. Neither is any bound of a cache that can still evict.
func (q *dataQuota) reaches(bound amount) (keys, bytes bool) {
	if q.cache != nil && !q.cache.exhausted.Load() {
		return false, false
	}
	return bound.keys > 0 && q.keys.Load() >= bound.keys, bound.bytes > 0 && q.bytes.Load() >= bound.bytes
}

// Move says whether a write only stores data that the same command removes from another key.
type Move uint8

const (
	// NoMove marks a write that does not merely move data between keys.
	NoMove Move = iota
	// MoveToNewKey marks a move that adds at most one key, and the bytes of that key's name.
	MoveToNewKey
	// MoveToExistingKey marks a move that adds neither keys nor bytes.
	MoveToExistingKey
)

// Part describes a request that belongs to a larger command or to a script. The zero value is a request by itself.
type Part struct {
	Move Move
	// Margin lets the request's writes exceed a quota's limit, up to twice that limit.
	Margin bool
	// Wait says how the request waits if a quota's usage must be counted again. It may be nil.
	Wait *Wait
}

// AuthorizeGrowth refuses an action that may add any data, if the caller is at a quota of keys or storage.
func (c *Caller) AuthorizeGrowth(action string, wait *Wait) *kvpb.ErrorDetail {
	k := c.begin(action)
	k.part.Wait = wait
	return k.roomFor(&write.Write{Op: command.Put})
}

// AtQuota reports whether the caller's user, its namespace or the cluster has reached its quota of keys or storage.
// It does not block.
func (c *Caller) AtQuota() bool {
	for _, a := range c.accounts() {
		if a.data == nil {
			continue
		}
		if keys, bytes := a.data.reaches(a.data.limit); keys || bytes {
			return true
		}
	}
	return false
}

// accounts returns the quota accounts that applied at the caller's last check.
func (c *Caller) accounts() []*account {
	if v := c.view.Load(); v != nil {
		return v.accounts
	}
	return nil
}

// roomFor refuses a write that a quota of keys or storage has no room for (C24). It may wait for the quota's usage to
// be counted again.
func (k check) roomFor(w *write.Write) *kvpb.ErrorDetail {
	growth := w.Growth()
	if growth == write.AddsNothing || k.part.Move == MoveToExistingKey {
		return nil
	}
	drains := growth == write.AddsMetadata || k.part.Move == MoveToNewKey
	for _, a := range k.accounts {
		q := a.data
		if q == nil {
			continue
		}
		bound, reached := q.limit, "its quota"
		if drains || k.part.Margin {
			bound, reached = q.ceiling(), "twice its quota"
		}
		q.rounds.written.raise()
		if growth != write.AddsKeys {
			bound.keys = 0
		}
		if q.needsRecount(bound) {
			if k.part.Wait == NoWait {
				return ErrMustWait
			}
			q.rounds.await(k.part.Wait, k.part.Wait.arrived(), time.Now().Add(maxCountWait))
		}
		keys, bytes := q.reaches(bound)
		var cause, text string
		switch size := uint64(len(w.Key) + w.Offset() + len(w.Value)); {
		case keys:
			cause, text = causeKeys, fmt.Sprintf("has reached %s of %d keys, and this write could add one: delete keys", reached, q.limit.keys)
		case bytes:
			cause, text = causeStorage, fmt.Sprintf("has reached %s of %d stored bytes, and this write could add more: delete data", reached, q.limit.bytes)
		case !drains && q.limit.bytes > 0 && size > q.limit.bytes:
			cause, text = causeStorage, fmt.Sprintf("has a quota of %d stored bytes, and this write alone has %d: write less", q.limit.bytes, size)
		default:
			continue
		}
		return k.overQuota(a, cause, describeKey(w.Key), kvpb.Detail(kvpb.Reason_REASON_QUOTA_EXCEEDED, "%s %s, or raise the quota", a.owner, text))
	}
	return nil
}

// needsRecount reports whether a write should wait for the quota's data to be counted again before it is refused.
// That is the case if the last count has reached the bound, because data may have been deleted since. If counting
// needs a scan, the wait would be too long: needsRecount then requests a count and returns false.
func (q *dataQuota) needsRecount(bound amount) bool {
	switch keys, bytes := q.reaches(bound); {
	case !keys && !bytes:
		return false
	case q.rounds.scans():
		q.rounds.refused.raise()
		return false
	}
	return true
}
