package watch

import (
	"sync"
	"time"
	"weak"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// The type "values" fetches and caches large values for watches. A shard's history of changes omits such values, so
// the router must read them with separate requests (F1).
//
// After a router fails, thousands of its watches may reconnect to another router and replay the same changes. To
// avoid duplicate reads, watches share one read for each key and version. The number of concurrent reads is limited
// too, so that they do not crowd out client requests.
type values struct {
	slots chan struct{}
	// The cache of values has two halves, the maps "newer" and "older". Each holds at most maxBytes.
	maxBytes int

	mu sync.Mutex
	// These two maps cache the values that were read. New entries go into "newer". When that map is full, it becomes
	// "older", and the previous older entries are dropped.
	newer, older map[valueID]knownRead
	newerBytes   int
}

type valueID struct {
	key     string
	version uint64
	// cause says why the value is sent: because the key has changed, or because a new watch lists the existing
	// records. The same version of a key can be sent for both reasons, and needs a cache entry for each.
	cause kvpb.ChangeCause
	// These are the fields of the event that a watch of whole commits adds.
	kept       uint64
	endsCommit bool
}

// knownRead is an entry in the cache of values that were read for watches. "kept" is set only for a small value, and
// keeps it alive. No memory limit covers a large value in the cache. It therefore has only the weak pointer, and is
// freed once no watch is sending it.
type knownRead struct {
	read weak.Pointer[valueRead]
	kept *valueRead
}

// valueRead is a request for the value of a changed key, which several watches may share. Its results are valid once
// the "done" channel is closed.
type valueRead struct {
	done    chan struct{}
	change  *kvpb.Change
	failure *kvpb.ErrorDetail
}

func newValues(maxBytes int) *values {
	return &values{slots: make(chan struct{}, maxValueReads), maxBytes: maxBytes / 2, newer: map[valueID]knownRead{}}
}

// readValue starts to fetch the value for the event e, and returns the pending read. This is needed because stores
// report changes without their large values. Watches that need the same value share one read. readValue blocks while
// too many reads are running.
func (h *Hub) readValue(e *event, deadline time.Time) *valueRead {
	r, isNew := h.values.find(e)
	if isNew {
		h.values.slots <- struct{}{}
		h.getValue(r, e, deadline)
	}
	return r
}

func (v *values) find(e *event) (r *valueRead, isNew bool) {
	id := valueID{string(e.change.Key), e.change.Version, e.change.Cause, e.kept, e.change.EndsCommit}
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, reads := range [...]map[valueID]knownRead{v.newer, v.older} {
		if r := reads[id].read.Value(); r != nil && !r.hasFailed() {
			return r, false
		}
	}
	if v.newerBytes >= v.maxBytes {
		v.older, v.newer, v.newerBytes = v.newer, map[valueID]knownRead{}, 0
	}
	r = &valueRead{done: make(chan struct{})}
	known := knownRead{read: weak.Make(r)}
	if e.unread <= keys.MaxChangeValue {
		known.kept = r
	}
	v.newer[id] = known
	v.newerBytes += valueOverhead + 2*len(id.key) + min(e.unread, keys.MaxChangeValue)
	return r, true
}

func (r *valueRead) hasFailed() bool {
	select {
	case <-r.done:
		return r.failure != nil
	default:
		return false
	}
}

// getValue fetches a changed key's value into r. If the read is refused with BUSY, it is retried until the deadline.
// If the key has changed again and its shard has kept the value, getValue reads that.
//
// The semaphore h.values.slots limits the concurrent reads. The caller must acquire it, and getValue releases it when
// the read ends.
func (h *Hub) getValue(r *valueRead, e *event, deadline time.Time) {
	c := &e.change
	// Set WithTypes, so that the Get does not fail if the key has meanwhile become a collection, such as a hash.
	get := &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: c.Key, WithTypes: true}}}
	h.config.Calls.Dispatcher.Start(h.trusted, get, deadline, func(response *kvpb.Response) {
		r.failure = response.GetError()
		if r.failure.GetReason() == kvpb.Reason_REASON_BUSY && time.Until(deadline) > busyPause {
			time.AfterFunc(busyPause, func() { h.getValue(r, e, deadline) })
			return
		}
		switch got := response.GetGet(); {
		case got.GetVersion() == c.Version:
			h.finishRead(r, c, got.Value)
		case r.failure == nil && e.kept != 0:
			go h.getKeptValue(r, e)
		default:
			h.finishRead(r, c, nil)
		}
	})
}

func (h *Hub) getKeptValue(r *valueRead, e *event) {
	hash := partition.Of(e.change.Key)
	kept := &kvpb.KeptValue{Number: e.kept, Version: e.change.Version, Length: uint32(e.unread)}
	got, d := h.fetch(h.trusted, partition.Range{First: hash, Last: hash}, &kvpb.FeedPageRequest{Value: kept})
	r.failure = d
	h.finishRead(r, &e.change, got.GetValue())
}

// finishRead ends a read. The value is empty if it was not found, because no change omits an empty value.
func (h *Hub) finishRead(r *valueRead, c *kvpb.Change, value []byte) {
	r.change = &kvpb.Change{
		Kind: c.Kind, Cause: c.Cause, Key: c.Key, Version: c.Version, ExpiryMs: c.ExpiryMs, ExpiryGiven: c.ExpiryGiven, EndsCommit: c.EndsCommit,
		Value: value, ValueOmitted: len(value) == 0,
	}
	<-h.values.slots
	close(r.done)
}
