package watch

import (
	"bytes"
	"sync"
	"time"
	"weak"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
)

// event is a change as watches send it. All that it is queued for share it, and none modifies it.
type event struct {
	change kvpb.Change
	large  *largeValue // nil unless the value has yet to be read
}

// eventOverhead is the memory of an event beside its key and value.
const eventOverhead = 192

// newEvent copies the change, so that a queue does not keep whole pages alive.
func newEvent(c *keys.Change, version uint64, keysOnly bool) *event {
	e := &event{change: kvpb.Change{
		Kind: kindOf(c), Cause: causeOf(command.Kind(c.Cause)),
		Key: bytes.Clone(c.Key), Version: version, ExpiryMs: c.Expiry, ExpiryGiven: c.ExpiryGiven,
		Type: kvpb.ValueType(c.Type), Event: c.Op.Event(),
	}}
	switch {
	case keysOnly:
	case c.LacksValue():
		e.large = &largeValue{length: c.Length}
	default:
		e.change.Value = bytes.Clone(c.Value)
	}
	return e
}

func kindOf(c *keys.Change) kvpb.ChangeKind {
	switch {
	case !c.Deleted:
		return kvpb.ChangeKind_CHANGE_KIND_PUT
	case command.Kind(c.Cause) == command.Reap:
		return kvpb.ChangeKind_CHANGE_KIND_EXPIRE
	}
	return kvpb.ChangeKind_CHANGE_KIND_DELETE
}

// causes names the commands that write. A test fails if one is missing.
var causes = [...]kvpb.ChangeCause{
	command.Put:            kvpb.ChangeCause_CHANGE_CAUSE_PUT,
	command.Delete:         kvpb.ChangeCause_CHANGE_CAUSE_DELETE,
	command.Increment:      kvpb.ChangeCause_CHANGE_CAUSE_INCREMENT,
	command.IncrementFloat: kvpb.ChangeCause_CHANGE_CAUSE_INCREMENT_FLOAT,
	command.Append:         kvpb.ChangeCause_CHANGE_CAUSE_APPEND,
	command.SetRange:       kvpb.ChangeCause_CHANGE_CAUSE_SET_RANGE,
	command.SetBit:         kvpb.ChangeCause_CHANGE_CAUSE_SET_BIT,
	command.Expire:         kvpb.ChangeCause_CHANGE_CAUSE_EXPIRE,
	command.DeleteRange:    kvpb.ChangeCause_CHANGE_CAUSE_DELETE_RANGE,
	command.Reap:           kvpb.ChangeCause_CHANGE_CAUSE_EXPIRED,
	command.Collection:     kvpb.ChangeCause_CHANGE_CAUSE_COLLECTION,
}

func causeOf(k command.Kind) kvpb.ChangeCause {
	if int(k) < len(causes) {
		return causes[k]
	}
	return kvpb.ChangeCause_CHANGE_CAUSE_UNSPECIFIED
}

// queuedBytes is the memory of the event in a queue.
func (e *event) queuedBytes() int { return eventOverhead + len(e.change.Key) + len(e.change.Value) }

// sentBytes is about its size in a message.
func (e *event) sentBytes() int {
	size := 32 + len(e.change.Key) + len(e.change.Value) + len(e.change.Event)
	if e.large != nil {
		size += e.large.length
	}
	return size
}

// largeValue is a value that a change does not hold (F1). It is read only when a watch is
// about to send it, so large values that no watch selects never reach the router.
type largeValue struct {
	length int

	mu sync.Mutex
	// Watches that send at about the same time share one read. The pointer is weak, or the queues
	// of slow watches would keep the values alive.
	read weak.Pointer[valueRead]
}

// valueRead is the read of a large value. Its fields are set when done is closed.
type valueRead struct {
	done    chan struct{}
	change  *kvpb.Change
	failure *kvpb.ErrorDetail
}

// readValue starts to read the event's value, or joins a read.
func (h *Hub) readValue(e *event) *valueRead {
	e.large.mu.Lock()
	defer e.large.mu.Unlock()
	if r := e.large.read.Value(); r != nil {
		return r
	}
	r := &valueRead{done: make(chan struct{})}
	e.large.read = weak.Make(r)
	c := &e.change
	get := &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: c.Key, WithTypes: true}}} // a collection may have replaced the value
	h.config.Dispatcher.Start(h.trusted, get, time.Now().Add(h.config.Timeout), func(response *kvpb.Response) {
		r.failure = response.GetError()
		r.change = &kvpb.Change{Kind: c.Kind, Cause: c.Cause, Key: c.Key, Version: c.Version, ExpiryMs: c.ExpiryMs, ExpiryGiven: c.ExpiryGiven}
		if got := response.GetGet(); got.GetVersion() == c.Version {
			r.change.Value = got.Value
		} else {
			r.change.ValueOmitted = true
		}
		close(r.done)
	})
	return r
}
