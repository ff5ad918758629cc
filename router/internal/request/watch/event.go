package watch

import (
	"bytes"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
)

// event describes one change of a key, ready to be sent to clients. All watches of the key can share one event, so it
// is immutable.
type event struct {
	change kvpb.Change
	// A shard's history of changes omits large values (F1). "unread" is the length of such an omitted value, and is
	// otherwise zero. The router reads the value only when a watch is about to send it, and so never fetches
	// unwatched values.
	unread int
	// kept is the keys.Change.Kept of an omitted value. It is set only for a watch of whole commits.
	kept uint64
}

// eventOverhead is the memory that an event takes in addition to its key and value.
const eventOverhead = 192

// newEvent returns the event for a change. It copies the key and value, so that a queued event does not keep a whole
// page of changes in memory.
func newEvent(c *keys.Change, version uint64, keysOnly bool) *event {
	e := &event{change: kvpb.Change{
		Kind: kindOf(c), Cause: causeOf(command.Kind(c.Cause)),
		Key: bytes.Clone(c.Key), Version: version, ExpiryMs: c.Expiry, ExpiryGiven: c.ExpiryGiven,
		Type: kvpb.ValueType(c.Type), Event: c.Op.Event(),
	}}
	switch {
	case keysOnly:
	case c.LacksValue():
		e.unread = c.Length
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

// causes maps each kind of writing command to the cause that a watch reports. A test fails if such a command is
// missing.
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
	command.Evict:          kvpb.ChangeCause_CHANGE_CAUSE_EVICTED,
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

// sentBytes returns the approximate size of the event in a message.
func (e *event) sentBytes() int {
	return 32 + len(e.change.Key) + len(e.change.Value) + len(e.change.Event) + e.unread
}
