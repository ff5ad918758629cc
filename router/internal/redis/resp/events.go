package resp

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/miruvor/miruvor/internal/glob"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/pubsub"
	"github.com/miruvor/miruvor/shard/collection"
)

const (
	// The channel of an event is one of these prefixes, followed by the number of the database and eventInfix.
	keyspacePrefix = "__keyspace@"
	keyeventPrefix = "__keyevent@"
	eventInfix     = "__:"
	// eventPatternPrefix is the prefix that a PSUBSCRIBE pattern must have to receive keyspace events. So "PSUBSCRIBE
	// *" receives only the messages that clients publish. Without this rule, such a subscriber would get an event for
	// every write, and be disconnected whenever events are lost.
	eventPatternPrefix = "__key"
)

// keyEvent is a kind of keyspace event, such as "del" or "expired", with its class in notify-keyspace-events.
type keyEvent struct {
	name  string
	class eventClasses
}

var (
	eventDel     = keyEvent{"del", classGeneric}
	eventExpire  = keyEvent{"expire", classGeneric}
	eventPersist = keyEvent{"persist", classGeneric}
	eventExpired = keyEvent{"expired", classExpired}
	eventEvicted = keyEvent{"evicted", classEvicted}
)

// eventsOf returns the keyspace events of a change. Most changes have one event, and leave the second element empty.
func eventsOf(c *kvpb.Change) [2]keyEvent {
	switch {
	case c.Kind == kvpb.ChangeKind_CHANGE_KIND_EXPIRE:
		return [2]keyEvent{eventExpired}
	case c.Cause == kvpb.ChangeCause_CHANGE_CAUSE_EVICTED:
		return [2]keyEvent{eventEvicted}
	case c.Cause == kvpb.ChangeCause_CHANGE_CAUSE_COLLECTION:
		return eventsOfOp(c)
	case c.Kind == kvpb.ChangeKind_CHANGE_KIND_DELETE:
		return [2]keyEvent{eventDel}
	case c.Cause == kvpb.ChangeCause_CHANGE_CAUSE_EXPIRE && c.ExpiryMs == 0:
		return [2]keyEvent{eventPersist}
	case c.Cause == kvpb.ChangeCause_CHANGE_CAUSE_EXPIRE:
		return [2]keyEvent{eventExpire}
	}
	written := keyEvent{writeEventName(c.Cause), classString}
	if c.ExpiryGiven {
		return [2]keyEvent{written, eventExpire}
	}
	return [2]keyEvent{written}
}

// eventsOfOp returns the keyspace event of an op on a collection. If the op has removed the last element, the event
// "del" follows.
func eventsOfOp(c *kvpb.Change) (events [2]keyEvent) {
	if c.Event != "" {
		events[0] = keyEvent{c.Event, classOfOp(c)}
	}
	if c.Kind == kvpb.ChangeKind_CHANGE_KIND_DELETE {
		events[1] = eventDel
	}
	return events
}

func classOfOp(c *kvpb.Change) eventClasses {
	if c.Event == collection.LoadOp(nil).Code.Event() {
		return classGeneric
	}
	switch c.Type {
	case kvpb.ValueType_VALUE_TYPE_HASH:
		return classHash
	case kvpb.ValueType_VALUE_TYPE_SET:
		return classSet
	case kvpb.ValueType_VALUE_TYPE_ZSET:
		return classSortedSet
	case kvpb.ValueType_VALUE_TYPE_LIST:
		return classList
	case kvpb.ValueType_VALUE_TYPE_STREAM:
		return classStream
	case kvpb.ValueType_VALUE_TYPE_BITMAP:
		return classString
	default: // a collection type that only a later release knows
		return classGeneric
	}
}

func writeEventName(cause kvpb.ChangeCause) string {
	switch cause {
	case kvpb.ChangeCause_CHANGE_CAUSE_INCREMENT:
		return "incrby"
	case kvpb.ChangeCause_CHANGE_CAUSE_INCREMENT_FLOAT:
		return "incrbyfloat"
	case kvpb.ChangeCause_CHANGE_CAUSE_APPEND:
		return "append"
	case kvpb.ChangeCause_CHANGE_CAUSE_SET_RANGE:
		return "setrange"
	case kvpb.ChangeCause_CHANGE_CAUSE_SET_BIT:
		return "setbit"
	default: // this includes kinds of writes that only a later release knows
		return "set"
	}
}

// publishEvents turns the changes of a namespace's keys into keyspace events, and queues the events for this router's
// subscribers (F15).
func (s *Server) publishEvents(n keyspace.Namespace, changes []*kvpb.Change) {
	classes := s.eventClassesOf(n.Name)
	if !classes.enabled() {
		return
	}
	hasKeyspaces, delivered := s.config.Guard.HasKeyspaces(), int64(0)
	for _, change := range changes {
		k, key, ok := keyspace.Keyspace{}, change.Key, true
		if hasKeyspaces {
			k, key, ok = keyspace.Parse(change.Key)
		}
		if ok && k.Namespace == n {
			delivered += s.publishEventsOf(change, k, len(change.Key)-len(key), classes)
		}
	}
	s.stats.events.Add(delivered)
}

// publishEventsOf publishes the keyspace events for one change of a key. Only subscribers in the key's namespace
// receive them. prefixBytes is the length of the key's database prefix.
func (s *Server) publishEventsOf(change *kvpb.Change, k keyspace.Keyspace, prefixBytes int, classes eventClasses) (delivered int64) {
	hub, namespace := s.config.Mesh.Hub(), string(k.Namespace.Prefix())
	channel := func(prefix string, name []byte) []byte {
		return slices.Concat([]byte(namespace), []byte(prefix), []byte(strconv.Itoa(k.DB)), []byte(eventInfix), name)
	}
	for _, e := range eventsOf(change) {
		if classes&e.class == 0 {
			continue
		}
		full := bytes.Clone(change.Key)
		key := full[prefixBytes:]
		if classes&classKeyspace != 0 {
			delivered += hub.PublishEvent(namespace+eventPatternPrefix, channel(keyspacePrefix, key), []byte(e.name), full)
		}
		if classes&classKeyevent != 0 {
			delivered += hub.PublishEvent(namespace+eventPatternPrefix, channel(keyeventPrefix, []byte(e.name)), key, full)
		}
	}
	return delivered
}

// getsEvents reports whether a subscription to the given channel or pattern can receive keyspace events.
func (f family) getsEvents(name []byte) bool {
	literal := name
	if f.kind == pubsub.Pattern {
		literal = glob.Pattern(name).Prefix()
	}
	if f.kind == pubsub.ShardChannel || !bytes.HasPrefix(literal, []byte(eventPatternPrefix)) {
		return false
	}
	return slices.ContainsFunc([]string{keyspacePrefix, keyeventPrefix}, func(prefix string) bool {
		return bytes.HasPrefix(literal, []byte(prefix)) || (len(literal) < len(name) && bytes.HasPrefix([]byte(prefix), literal))
	})
}

// beginListening registers the connection for keyspace events, before it subscribes to them. It returns the
// error reply or nil.
func (c *conn) beginListening() error {
	if c.subscriber.listening != nil {
		return nil
	}
	feed, err := c.server.follower.addListener(c)
	if err != nil {
		return commands.ReplyError(err)
	}
	c.subscriber.listening = feed
	c.subscriber.readable, _ = c.caller.ReadableSpans() // after an error, no keys count as readable
	return nil
}

// endListeningIfUnused unregisters the connection from keyspace events if it has no subscription to them left.
func (c *conn) endListeningIfUnused() {
	if s := c.subscriber; s != nil && s.listening != nil && s.eventNames == 0 {
		c.server.follower.removeListener(s.listening, c)
		s.listening = nil
	}
}

// checkEventRights checks whether a subscriber of keyspace events has lost the right to read some keys. If so, it
// sets c.err, which closes the connection. If the connection stayed open, the client would not notice that the events
// of those keys have stopped.
func (c *conn) checkEventRights() {
	s := c.subscriber
	if s.listening == nil || c.err != nil {
		return
	}
	c.awaitIdentity()
	readable, _ := c.caller.ReadableSpans()
	if !readable.Covers(s.readable) && c.server.eventClassesOf(c.namespace.Name).enabled() {
		c.caller.AuditRefusal("subscribe", "the user has lost the right to read keys whose events it has subscribed to")
		c.err = errRevoked
	}
	s.readable = readable
}

// mayReceiveEvent reports whether the user may read the key that a keyspace event is about. It does not check the
// permission for the event's channel. writeMessages does that for every message.
func (c *conn) mayReceiveEvent(key []byte) bool {
	if c.caller.MayRead(key) {
		return true
	}
	if !c.subscriber.readable.Contains(key) {
		return false
	}
	c.checkEventRights()
	return c.err == nil && c.caller.MayRead(key)
}
