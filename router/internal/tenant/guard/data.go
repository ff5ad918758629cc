package guard

import (
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

type amount struct{ keys, bytes uint64 }

// dataQuota limits the number of keys and the stored bytes in some key ranges.
//
// The usage cannot be tracked write by write, because keys expire, and stores do not know who wrote a key. So the
// router measures it periodically. For whole namespaces and databases, it reads totals that the shards maintain.
// Other ranges are scanned.
//
// Once the measured usage reaches the limit, writes that can add data are refused. But an application must still be
// able to drain a work queue, which takes some small writes. Those are accepted up to the ceiling, which is twice the
// limit. A scan stops counting at the ceiling.
type dataQuota struct {
	limit amount // a field that is zero sets no limit
	spans []Span
	// counted holds the key ranges whose size the shards keep track of. "scanned" holds the other ranges, whose size
	// only a scan can find.
	counted countedSpans
	scanned []Span

	keys, bytes atomic.Uint64 // the usage as last measured
	uncounted   uncounted     // what was written since the usage was last measured; used only if bytes are limited
	rounds      countRounds
	recent      recentWrites
	// cache delays writes while eviction makes room for them. It is nil unless the quota belongs to a namespace that
	// evicts keys.
	cache *cacheGate
}

// newDataQuota returns a quota whose usage has not been counted yet. The last argument is the namespace's record if
// the namespace evicts keys, and otherwise nil.
func newDataQuota(limit amount, spans []Span, cache *pdpb.Namespace) *dataQuota {
	q := &dataQuota{
		limit: limit, spans: spans,
		uncounted: uncounted{lengths: map[uint64]uint64{}},
		rounds:    countRounds{needed: newSignal(), soon: newSignal(), refused: newSignal(), next: make(chan struct{})},
	}
	q.counted, q.scanned = divideSpans(spans)
	if cache != nil {
		q.cache = newCacheGate(cache, q)
	}
	return q
}

// ceiling returns twice the quota's limit. Most writes are refused at the limit. A few kinds are accepted up to the
// ceiling, for example so that an application can still drain a work queue.
func (q *dataQuota) ceiling() amount {
	twice := func(n uint64) uint64 { return 2 * min(n, math.MaxUint64/2) }
	return amount{twice(q.limit.keys), twice(q.limit.bytes)}
}

// reaches reports whether the last measured usage is at or above the bound, separately for keys and for bytes. A
// bound of zero means no limit. Both results are false if the quota's namespace is a cache that can still make room
// by evicting keys.
func (q *dataQuota) reaches(bound amount) (keys, bytes bool) {
	if q.cache != nil && !q.cache.exhausted.Load() {
		return false, false
	}
	return bound.keys > 0 && q.keys.Load() >= bound.keys, bound.bytes > 0 && q.bytes.Load() >= bound.bytes
}

// Move says whether a write adds new data, or just moves data from another key, as RENAME does. Moved data does not
// count against quotas again.
type Move uint8

const (
	// NoMove marks an ordinary write. Unlike RENAME, it does not move data from another key, so all its data counts
	// against quotas.
	NoMove Move = iota
	// MoveToNewKey marks a write that moves existing data to a key that may be new, as RENAME does. Only the new key
	// and its name count against quotas.
	MoveToNewKey
	// MoveToExistingKey marks a write that moves existing data to an existing key. A full quota does not refuse it.
	MoveToExistingKey
)

// Part holds the options for checking the quotas of a request that is part of a larger command or script. Use the
// zero value for a request that stands alone.
type Part struct {
	Move Move
	// Margin lets this request's writes exceed the quotas of keys and storage, up to twice their limits.
	Margin bool
	// Sparse says that the request edits a bitmap, which stores no zeros before the offset.
	Sparse bool
	// Earlier is the size of the writes that the same command has made before. A command that writes in many steps
	// must not take the usage beyond twice the quota of storage.
	Earlier uint64
	// Wait limits how long the request may wait while the router measures a quota's usage again. If it is nil, only
	// this package's own time limits apply.
	Wait *Wait
}

// AuthorizeGrowth is called before an action that may add data. It returns a refusal if the caller has reached a
// quota of keys or storage.
func (c *Caller) AuthorizeGrowth(action string, wait *Wait) *kvpb.ErrorDetail {
	k := c.begin(action)
	k.part.Wait = wait
	return k.roomFor(&write.Write{Op: command.Put})
}

// AtQuota reports whether the caller's user, its namespace or the cluster has reached its quota of keys or storage.
// It does not block.
func (c *Caller) AtQuota() bool {
	for _, a := range c.accounts() {
		if a.data != nil && a.data.isFull() {
			return true
		}
	}
	return false
}

// AtNamespaceQuota reports whether the caller's namespace has reached its own quota of storage, under the present policy.
func (c *Caller) AtNamespaceQuota() bool {
	v := c.current()
	if v.namespace == nil || v.state == nil {
		return false
	}
	a := v.state.accounts[namespaceAccount(v.namespace.Name)]
	if a == nil || a.data == nil {
		return false
	}
	_, full := a.data.reaches(a.data.limit)
	return full
}

// ExceedsQuotaAlone reports whether a write of this size is larger than one of the caller's quotas of storage. It does
// not block, and is false for a nil Caller.
func (c *Caller) ExceedsQuotaAlone(bytes int) bool {
	return c != nil && slices.ContainsFunc(c.accounts(), func(a *account) bool { return a.data != nil && a.data.isBelow(uint64(bytes)) })
}

func (q *dataQuota) isBelow(bytes uint64) bool { return q.limit.bytes > 0 && q.limit.bytes < bytes }

// accounts returns the accounts that track the quotas of the caller's user, namespace and cluster. It uses the cached
// result of the last permission check.
func (c *Caller) accounts() []*account {
	if v := c.view.Load(); v != nil {
		return v.accounts
	}
	return nil
}

// roomFor checks a write against the caller's quotas of keys and storage, and returns an error if one is full (C24).
// Before refusing the write, it may wait for a new measurement of the quota's usage.
func (k check) roomFor(w *write.Write) *kvpb.ErrorDetail {
	growth := w.Growth()
	if growth == write.AddsNothing || k.part.Move == MoveToExistingKey {
		return nil
	}
	drains := growth == write.AddsMetadata || k.part.Move == MoveToNewKey
	size := uint64(len(w.Key) + len(w.Value))
	if !k.part.Sparse {
		size += uint64(w.Offset())
	}
	for _, a := range k.accounts {
		q := a.data
		if q == nil {
			continue
		}
		bound, reached := q.limit, "its quota"
		if drains || k.part.Margin {
			bound, reached = q.ceiling(), "twice its quota"
		}
		q.noteWrite(w)
		if growth != write.AddsKeys {
			bound.keys = 0
		}
		inSteps := !drains && k.part.Earlier > 0
		if q.needsRecount(bound) || (inSteps && q.needsRecount(q.leaving(k.part.Earlier+size))) {
			if k.part.Wait == NoWait {
				return ErrMustWait
			}
			q.rounds.await(k.part.Wait, k.part.Wait.arrived(), time.Now().Add(maxCountWait))
		}
		keys, bytes := q.reaches(bound)
		var cause, text string
		switch {
		case keys:
			cause, text = causeKeys, fmt.Sprintf("has reached %s of %d keys, and this write could add one: delete keys", reached, q.limit.keys)
		case bytes:
			cause, text = causeStorage, fmt.Sprintf("has reached %s of %d stored bytes, and this write could add more: delete data", reached, q.limit.bytes)
		case !drains && q.isBelow(size):
			cause, text = causeStorage, fmt.Sprintf("has a quota of %d stored bytes, and this write alone has %d: write less", q.limit.bytes, size)
		case inSteps && q.passesCeiling(k.part.Earlier+size):
			cause, text = causeStorage, fmt.Sprintf("has a quota of %d stored bytes, and this command would store more than twice that: write less", q.limit.bytes)
		default:
			continue
		}
		return k.overQuota(a, cause, describeKey(w.Key), kvpb.Detail(kvpb.Reason_REASON_QUOTA_EXCEEDED, "%s %s, or raise the quota", a.owner, text))
	}
	return nil
}

// leaving returns the usage at which so many further bytes reach the ceiling.
func (q *dataQuota) leaving(bytes uint64) amount {
	ceiling := q.ceiling().bytes
	return amount{bytes: ceiling - min(bytes, ceiling)}
}

// passesCeiling reports whether so many further bytes would take the usage to the ceiling.
func (q *dataQuota) passesCeiling(bytes uint64) bool {
	left := q.leaving(bytes)
	_, reached := q.reaches(left)
	return reached || (q.limit.bytes > 0 && left.bytes == 0)
}

// needsRecount reports whether a write should wait for a new measurement of the quota's usage. It should if the quota
// looks full, because data may have been deleted since the last measurement.
//
// The exception is a quota that is measured by scanning keys, which takes too long. For such a quota, needsRecount
// requests a measurement but returns false.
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
