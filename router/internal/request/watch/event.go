package watch

import (
	"bytes"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
)

// event is a change in the form in which watches send it. It is shared by all watches that have queued it, and
// is immutable.
type event struct {
	change kvpb.Change
	// unread is the length of a value that the change does not hold (F1), or zero. It is read only when a
	// watch is about to send it, so values that no watch selects never reach the router.
	unread int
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

// sentBytes is about its size in a message.
func (e *event) sentBytes() int {
	return 32 + len(e.change.Key) + len(e.change.Value) + len(e.change.Event) + e.unread
}
