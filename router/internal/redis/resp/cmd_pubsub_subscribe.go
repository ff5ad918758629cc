package resp

import (
	"slices"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/router/internal/redis/pubsub"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

var errTooManySubscriptions = redislimit.Memory.Errorf("ERR no memory for more subscriptions: unsubscribe, use a pattern, or raise --redis-max-held-bytes")

// subscriber is the state of a connection with subscriptions.
type subscriber struct {
	*pubsub.Subscriber
	// policy is a Go channel that is closed when the access policy changes. The rights to the subscriptions must then
	// be checked again.
	policy <-chan struct{}

	eventNames int      // the number of subscriptions that get keyspace events
	listening  *feedRun // set while the connection is registered for keyspace events
	// readable holds the keys that the user could read when its rights were last checked. It is used only for
	// keyspace events.
	readable guard.Spans
}

func (f family) subscribe(c *conn, w *wire.Writer, args [][]byte) {
	if c.subscriber == nil {
		mesh := c.server.config.Mesh
		mesh.AwaitJoined()
		c.subscriber = &subscriber{Subscriber: mesh.Hub().NewSubscriber(c.caller.Owner(), func(cause pubsub.Cause) { go c.closeSubscriber(cause) })}
	}
	defer c.endListeningIfUnused()
	if slices.ContainsFunc(args[1:], f.getsEvents) {
		if err := c.beginListening(); err != nil {
			w.Refuse(err)
			return
		}
	}
	count := f.count(c)
	added, ok := c.subscriber.Subscribe(f.kind, c.namespace.fullChannels(args[1:]))
	if !ok {
		w.Refuse(withShare(errTooManySubscriptions, c.server.config.Mesh.Hub().SubscriptionRoom(), c.subscriber.Owner()))
		return
	}
	c.recordSubscriptions()
	mode := c.setReplyMode(repliesOn)
	defer c.setReplyMode(mode)
	for i, name := range args[1:] {
		if added[i] {
			count++
		}
		if added[i] && f.getsEvents(name) {
			c.subscriber.eventNames++
		}
		w.Push(3, f.prefix+"subscribe")
		w.Bulk(name)
		w.Int(count)
	}
}

func (f family) unsubscribe(c *conn, w *wire.Writer, args [][]byte) {
	mode := c.setReplyMode(repliesOn)
	defer c.setReplyMode(mode)
	names := slices.Clip(args[1:])
	if len(names) == 0 && c.subscriber != nil {
		for _, full := range c.subscriber.Names(f.kind) {
			names = append(names, c.namespace.channelName(full))
		}
	}
	if len(names) == 0 {
		w.Push(3, f.prefix+"unsubscribe")
		w.Null()
		w.Int(f.count(c))
	}
	for _, name := range names {
		if c.subscribed() {
			removed := c.subscriber.Unsubscribe(f.kind, c.namespace.fullChannel(name))
			if removed && f.getsEvents(name) {
				c.subscriber.eventNames--
			}
			// Write the pending messages before confirming the UNSUBSCRIBE. Skip that if the batch is not empty,
			// which means that the command runs inside EXEC. The messages would then land in the middle of EXEC's
			// reply.
			if c.batch.empty() {
				c.writeMessages()
			}
		}
		w.Push(3, f.prefix+"unsubscribe")
		w.Bulk(name)
		w.Int(f.count(c))
	}
	c.recordSubscriptions()
	c.endListeningIfUnused()
}

// count returns the number of subscriptions that the reply to SUBSCRIBE or UNSUBSCRIBE reports. Channels and
// patterns count together, and shard channels separately.
func (f family) count(c *conn) int64 {
	switch {
	case c.subscriber == nil:
		return 0
	case f.kind == pubsub.ShardChannel:
		return int64(c.subscriber.Count(f.kind))
	}
	return int64(c.subscriber.Count(pubsub.Channel) + c.subscriber.Count(pubsub.Pattern))
}

func (c *conn) subscribed() bool { return c.subscriber != nil && c.subscriber.Subscribed() }

// subscribeOnly reports whether the connection refuses most commands because it has subscriptions. That applies only
// to RESP2, in which a client could mistake a reply for a message.
func (c *conn) subscribeOnly() bool { return c.subscribed() && c.writer.Proto == 2 }

func errSubscribeOnly(cmd *command) string {
	return "ERR Can't execute '" + cmd.Name + "': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
}

// endSubscriptions drops all subscriptions and their unsent messages.
func (c *conn) endSubscriptions() {
	if c.subscriber != nil {
		c.subscriber.Close()
		c.subscriber.eventNames = 0
		c.endListeningIfUnused()
		c.recordSubscriptions()
		c.subscriber = nil
	}
}

// recordSubscriptions updates the counts for CLIENT LIST.
func (c *conn) recordSubscriptions() {
	if s := c.subscriber; s != nil {
		c.updateInfo(func(a *clientInfo) {
			a.channels = s.Count(pubsub.Channel)
			a.patterns = s.Count(pubsub.Pattern)
			a.shardChannels = s.Count(pubsub.ShardChannel)
		})
	}
}

func (a clientInfo) subscribed() bool { return a.channels+a.patterns+a.shardChannels > 0 }

func (c *conn) closeSubscriber(cause pubsub.Cause) {
	c.server.config.Log.Warn("disconnected a subscriber", "cause", cause, "client", c.net.RemoteAddr(), "user", c.caller.Name())
	_ = c.net.Close()
}
