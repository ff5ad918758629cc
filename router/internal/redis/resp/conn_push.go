package resp

import (
	"errors"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/router/internal/redis/pubsub"
)

var errRevoked = errors.New("the user has lost the right to a subscription")

// fill reads input. If the connection gets pushes, a second goroutine owns the writer during the read and sends the
// pushes. So no push lands inside a reply, and connections without pushes need no lock.
func (c *conn) fill() error {
	if c.subscriber != nil && !c.subscriber.Subscribed() {
		if c.writer.Proto == 3 { // an UNSUBSCRIBE inside EXEC may have left messages
			c.writeMessages()
			c.flush()
		}
		c.endSubscriptions()
		return c.err // no input was read, so the caller will call this method again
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
	// The pushes are stuck, perhaps because the client sends a whole pipeline before it reads. Buffer its input
	// meanwhile.
	case <-time.After(stallTime):
		c.startReadAhead()
		<-stopped
		c.stopReadAhead()
	}
	c.pushing = false
	c.writePushes() // pushes that were due before a command precede its reply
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

// checkSubscriptions fails the connection if a new policy forbids one of its subscriptions.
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

// requireSubscribe fails the connection and writes an audit line, unless the user may subscribe to all the names. The
// names include the namespace's prefix.
func (c *conn) requireSubscribe(f family, names [][]byte) {
	c.awaitIdentity()
	forbidden := func(full []byte) bool { return !c.namespace.owns(full) || f.permitSubscription(c, full) != "" }
	if c.err == nil && slices.ContainsFunc(names, forbidden) {
		c.err = errRevoked
	}
}

// awaitIdentity waits up to 5 s while the router is too busy hashing passwords to authenticate the user again.
// That state must not be mistaken for revoked credentials.
func (c *conn) awaitIdentity() {
	for tries := 0; tries < 50 && c.err == nil && errors.Is(c.caller.Err(), access.ErrBusy); tries++ {
		wait(c.ctx, 100*time.Millisecond)
	}
}

// writeMessages writes the queued messages. It checks the permission for each message, because rights can change
// without a new policy: a token can expire, and AUTH can change the user.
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
