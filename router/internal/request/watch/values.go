package watch

import (
	"sync"
	"time"
	"weak"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/keys"
)

// values reads the values that are not included in the recorded changes (F1).
//
// After a router has failed, thousands of its watches reconnect to another router, and each replays the same changes.
// They must not each read the same value, nor crowd out client requests. So watches share the read of a given key and
// version, whose value never changes, and the number of concurrent reads is limited.
type values struct {
	// slots holds an element for each running read.
	slots chan struct{}
	// maxBytes bounds the size of each of the two maps below.
	maxBytes int

	mu sync.Mutex
	// These two maps form a cache. New reads go into the first map. When the first map is full, it replaces the
	// second.
	newer, older map[valueID]knownRead
	newerBytes   int
}

type valueID struct {
	key     string
	version uint64
	cause   kvpb.ChangeCause // tells an event of the initial state from a change with the same version
}

// knownRead is a cached read of a value. A small value is kept in memory. A large value stays available only while
// some watch is sending it, because only during that time is the value charged to a memory budget.
type knownRead struct {
	read weak.Pointer[valueRead]
	kept *valueRead
}

// valueRead is the read of a value. Its results are valid once the channel done is closed.
type valueRead struct {
	done    chan struct{}
	change  *kvpb.Change
	failure *kvpb.ErrorDetail
}

func newValues(maxBytes int) *values {
	return &values{slots: make(chan struct{}, maxValueReads), maxBytes: maxBytes / 2, newer: map[valueID]knownRead{}}
}

// readValue returns the shared read of an event's value, and starts that read if necessary. It waits while too many
// reads are running.
func (h *Hub) readValue(e *event, deadline time.Time) *valueRead {
	r, isNew := h.values.find(e)
	if isNew {
		h.values.slots <- struct{}{}
		h.getValue(r, &e.change, deadline)
	}
	return r
}

func (v *values) find(e *event) (r *valueRead, isNew bool) {
	id := valueID{string(e.change.Key), e.change.Version, e.change.Cause}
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

// getValue gets the value for the read r, and then frees the read's slot in h.values.slots. It retries after BUSY
// until the deadline.
func (h *Hub) getValue(r *valueRead, c *kvpb.Change, deadline time.Time) {
	// Accept any type, because a collection may have replaced the value.
	get := &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: c.Key, WithTypes: true}}}
	h.config.Dispatcher.Start(h.trusted, get, deadline, func(response *kvpb.Response) {
		r.failure = response.GetError()
		if r.failure.GetReason() == kvpb.Reason_REASON_BUSY && time.Until(deadline) > busyPause {
			time.AfterFunc(busyPause, func() { h.getValue(r, c, deadline) })
			return
		}
		r.change = &kvpb.Change{Kind: c.Kind, Cause: c.Cause, Key: c.Key, Version: c.Version, ExpiryMs: c.ExpiryMs, ExpiryGiven: c.ExpiryGiven}
		if got := response.GetGet(); got.GetVersion() == c.Version {
			r.change.Value = got.Value
		} else {
			r.change.ValueOmitted = true
		}
		<-h.values.slots
		close(r.done)
	})
}
