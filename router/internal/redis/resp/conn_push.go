package resp

import (
	"errors"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/router/internal/redis/pubsub"
)

var errRevoked = errors.New("the user has lost the right to a subscription")

// fill reads input. If the connection gets pushes, such as Pub/Sub messages, a second goroutine owns the writer
// during the read and sends them. No reply is written meanwhile, so a push cannot land inside a reply, and the writer
// needs no lock.
func (c *conn) fill() error {
	if c.subscriber != nil && !c.subscriber.Subscribed() {
		// Pub/Sub messages may still be queued after an UNSUBSCRIBE inside EXEC. Send them to a RESP3 client. Drop
		// them for a RESP2 client, which would mistake them for replies.
		if c.writer.Proto == 3 {
			c.writeMessages()
			c.flush()
		}
		c.endSubscriptions()
		return c.err // Return without reading. The connection's loop finds no new command, and calls fill again.
	}
	if c.subscriber == nil && c.tracker == nil && c.monitor == nil && c.inbox.Load() == nil {
		return c.reader.Fill()
	}
	stop := make(chan struct{})
	stopped := make(chan struct{})
	c.pushing = true
	go func() {
		defer close(stopped)
		c.pushUntil(stop)
	}()
	err := c.reader.Fill()
	close(stop)
	select {
	case <-stopped:
	// If the goroutine that sends pushes has not stopped by now, it is blocked in a write. Some clients read nothing
	// until they have sent their whole pipeline, so buffer the input to avoid a deadlock.
	case <-time.After(stallTime):
		c.startReadAhead()
		<-stopped
		c.stopReadAhead()
	}
	c.pushing = false
	c.writePushes() // send the pending pushes before the replies to the commands that were just read
	if err != nil {
		c.flush()
	}
	return err
}

func (c *conn) pushUntil(stop <-chan struct{}) {
	for {
		var messages, invalidations, redirected, monitored, subscriberPolicy, trackerPolicy <-chan struct{}
		if b := c.inbox.Load(); b != nil {
			redirected = b.ready
		}
		if c.monitor != nil {
			monitored = c.monitor.ready
		}
		if c.subscriber != nil {
			c.checkSubscriptions()
			messages, subscriberPolicy = c.subscriber.Ready(), c.subscriber.policy
		}
		c.writePushes()
		c.flush()
		c.checkLayout()
		if c.err != nil {
			_ = c.net.Close() // ends the read in which the connection's goroutine waits
			return
		}
		if c.tracker != nil {
			invalidations, trackerPolicy = c.tracker.Ready(), c.tracker.policy
		}
		select {
		case <-messages:
		case <-invalidations:
		case <-redirected:
		case <-monitored:
		case <-subscriberPolicy:
		case <-trackerPolicy:
		case <-stop:
			return
		}
	}
}

// writePushes writes all pending messages, invalidations and MONITOR lines. The batch must be empty.
func (c *conn) writePushes() {
	if c.subscriber != nil {
		c.writeMessages()
	}
	if c.tracker != nil {
		c.writeInvalidations()
	}
	if b := c.inbox.Load(); b != nil {
		c.writeRedirected(b)
	}
	if c.monitor != nil {
		c.monitor.write(c)
	}
}

// checkSubscriptions checks the connection's subscriptions again if the access policy has changed. If one is no
// longer allowed, it sets c.err, which closes the connection.
func (c *conn) checkSubscriptions() {
	policy := c.server.config.Guard.Changed()
	if policy == c.subscriber.policy {
		return
	}
	c.subscriber.policy = policy
	for _, f := range families {
		c.requireSubscribe(f, c.subscriber.Names(f.kind))
	}
	c.checkEventRights()
}

// requireSubscribe checks that the user may still subscribe to all the given channels or patterns. If not, it sets
// c.err, which closes the connection. The names include the namespace's prefix.
func (c *conn) requireSubscribe(f family, names [][]byte) {
	c.awaitIdentity()
	forbidden := func(full []byte) bool { return !c.namespace.owns(full) || f.permitSubscription(c, full) != nil }
	if c.err == nil && slices.ContainsFunc(names, forbidden) {
		c.err = errRevoked
	}
}

// awaitIdentity waits up to 5 s until the router can verify the user's credentials. While the router has too many
// passwords to hash, verification fails with ErrBusy. Call this method before checking the rights of a logged-in
// connection, so that ErrBusy is not mistaken for revoked credentials.
func (c *conn) awaitIdentity() {
	for tries := 0; tries < 50 && c.err == nil && errors.Is(c.caller.Err(), access.ErrBusy); tries++ {
		wait(c.ctx, 100*time.Millisecond)
	}
}

// writeMessages writes the queued Pub/Sub messages. It checks the user's permission for each message. Checking only
// when the access policy changes would not be enough: a token can expire, and AUTH can change the user.
func (c *conn) writeMessages() {
	mode := c.setReplyMode(repliesOn)
	defer c.setReplyMode(mode)
	w := &c.writer
	for d := range c.subscriber.Drain {
		if !c.namespace.owns(d.Channel()) || !c.caller.MayReceive(d.Channel()) {
			c.requireSubscribe(familyOf(pubsub.Channel), [][]byte{d.Channel()})
		}
		hidden := d.Key() != nil && !c.mayReceiveEvent(d.Key())
		if c.err != nil {
			return
		}
		if hidden {
			continue
		}
		if d.Kind == pubsub.Pattern {
			w.Push(4, "pmessage")
			w.Bulk(c.namespace.channelName(d.Subscription()))
		} else {
			w.Push(3, familyOf(d.Kind).prefix+"message")
		}
		w.Bulk(c.namespace.channelName(d.Channel()))
		w.Bulk(d.Payload())
	}
}
