package pubsub

import (
	"bytes"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/miruvor/miruvor/proto/relaypb"
)

// message is a published message, which the queues of all its subscribers share. Its memory is counted only once, for
// as long as any queue holds it.
type message struct {
	op     *relaypb.Op
	key    []byte // the key that a keyspace event is about, or nil
	queued atomic.Int64
}

func sizeOf(op *relaypb.Op) int {
	return len(op.Name) + len(op.Payload) + (1+len(op.Usage))*opOverhead + 8*len(op.Interests.GetHashes())
}

// Delivery is a message for one subscription. Its bytes must not be changed.
type Delivery struct {
	Kind    Kind // the kind of the subscription that matched
	topic   *topic
	message *message
}

// Subscription returns the channel or pattern that matched.
func (d Delivery) Subscription() []byte { return d.topic.name }

// Channel returns the channel of the message.
func (d Delivery) Channel() []byte { return d.message.op.Name }

// Payload returns the content of the message.
func (d Delivery) Payload() []byte { return d.message.op.Payload }

// Key returns the changed key if the message is a keyspace event. It returns nil for a message that a client has
// published.
func (d Delivery) Key() []byte { return d.message.key }

// Cause says why a subscriber is evicted.
type Cause int

const (
	// TooSlow is the cause for a subscriber whose queue has grown too long.
	TooSlow Cause = iota
	// MissedMessages is the cause for a subscriber that messages of another router may not have reached.
	MissedMessages
	causes
)

func (c Cause) String() string {
	return [causes]string{TooSlow: "it reads too slowly", MissedMessages: "messages from another router were lost"}[c]
}

// Subscriber holds the subscriptions and unsent messages of one connection. Only one goroutine
// at a time may call its methods.
type Subscriber struct {
	hub     *Hub
	owner   string
	onEvict func(Cause)
	ready   chan struct{}

	topics     [kinds]map[*topic]struct{}
	topicBytes int

	mu         sync.Mutex // guards the fields below, which publishers use too
	queue      []Delivery
	queueBytes int
	closed     bool
}

// NewSubscriber returns a subscriber, which must be closed. If the subscriber falls too far behind or misses a
// message, it gets no more messages, and the callback is called once. The callback must not block.
func (h *Hub) NewSubscriber(owner string, onEvict func(Cause)) *Subscriber {
	s := &Subscriber{hub: h, owner: owner, onEvict: onEvict, ready: make(chan struct{}, 1)}
	for kind := range s.topics {
		s.topics[kind] = map[*topic]struct{}{}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.subscribers[s] = struct{}{}
	return s
}

// Owner returns the user who is charged for the memory of the subscriptions.
func (s *Subscriber) Owner() string { return s.owner }

// Subscribe subscribes to the given channels or patterns. The result "added" says for each name whether the
// subscription is new. Every message that is published after the return is sent to this router. To ensure that,
// Subscribe may wait for other routers, for up to leaseTime.
//
// If the names do not all fit into memory, Subscribe adds none and returns false. The router has a fixed total of
// memory for subscriptions. One subscriber may take at most half of this total, and must also stay within its user's
// share.
func (s *Subscriber) Subscribe(kind Kind, names [][]byte) (added []bool, ok bool) {
	h, reserved := s.hub, 0
	for _, name := range names {
		reserved += subscriptionBytes(name)
	}
	if int64(s.topicBytes+reserved) > h.subscribed.Max/2 || !h.subscribed.TryAcquire(s.owner, reserved) {
		return nil, false
	}
	h.interests.acquire(kind, names)
	added = make([]bool, len(names))
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, name := range names {
		t := h.topics[kind].find(name)
		if t == nil {
			t = h.topics[kind].add(name)
		}
		if _, has := t.subscribers[s]; has {
			h.interests.release(kind, name)
			h.subscribed.Release(s.owner, subscriptionBytes(name))
			continue
		}
		t.subscribers[s] = struct{}{}
		s.topics[kind][t] = struct{}{}
		added[i] = true
		s.topicBytes += subscriptionBytes(name)
	}
	return added, true
}

func subscriptionBytes(name []byte) int { return 2*len(name) + subscriptionOverhead }

// Unsubscribe removes a subscription, and reports whether it existed. Its queued messages remain.
func (s *Subscriber) Unsubscribe(kind Kind, name []byte) (removed bool) {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	t := h.topics[kind].find(name)
	if _, has := s.topics[kind][t]; !has {
		return false
	}
	delete(s.topics[kind], t)
	delete(t.subscribers, s)
	if len(t.subscribers) == 0 {
		h.topics[kind].remove(name)
	}
	h.interests.release(kind, name)
	s.topicBytes -= subscriptionBytes(name)
	h.subscribed.Release(s.owner, subscriptionBytes(name))
	return true
}

// Count counts the subscriptions of a kind.
func (s *Subscriber) Count(kind Kind) int { return len(s.topics[kind]) }

// Subscribed reports whether there is any subscription.
func (s *Subscriber) Subscribed() bool { return s.topicBytes > 0 }

// Names returns the subscriptions of a kind, sorted.
func (s *Subscriber) Names(kind Kind) (names [][]byte) {
	for t := range s.topics[kind] {
		names = append(names, t.name)
	}
	slices.SortFunc(names, bytes.Compare)
	return names
}

// Ready is signaled after each new message.
func (s *Subscriber) Ready() <-chan struct{} { return s.ready }

// Backlog returns the number of queued messages, and their size in bytes.
func (s *Subscriber) Backlog() (messages, size int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.queue), s.queueBytes
}

// Drain passes each currently queued message to the callback, and then removes it from the queue. A message counts
// towards the router's memory limit for Pub/Sub until the callback has returned.
func (s *Subscriber) Drain(yield func(Delivery) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for range len(s.queue) {
		d := s.queue[0]
		s.mu.Unlock()
		more := yield(d)
		s.mu.Lock()
		if s.closed {
			return
		}
		s.pop()
		if !more {
			return
		}
	}
}

// Close removes all subscriptions and messages.
func (s *Subscriber) Close() {
	s.closeQueue()
	for kind, topics := range s.topics {
		for t := range topics {
			s.Unsubscribe(Kind(kind), t.name)
		}
	}
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	delete(s.hub.subscribers, s)
}

// push queues a message for the subscriber. It returns false if the subscriber is closed, or is evicted because its
// queue has grown too large.
func (s *Subscriber) push(d Delivery) bool {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return false
	}
	size, charge := sizeOf(d.message.op), deliveryOverhead
	if d.message.queued.Add(1) == 1 {
		charge += size
	}
	s.hub.queued.ForceAcquire(charge)
	s.queue = append(s.queue, d)
	s.queueBytes += size
	full := s.queueBytes > maxQueueBytes
	s.mu.Unlock()
	if full {
		s.evict(TooSlow)
	}
	signal(s.ready)
	return !full
}

// pop removes the first message of the queue, and releases its memory. The caller holds s.mu.
func (s *Subscriber) pop() {
	m := s.queue[0].message
	size, charge := sizeOf(m.op), deliveryOverhead
	if m.queued.Add(-1) == 0 {
		charge += size
	}
	s.hub.queued.Release(charge)
	s.queue[0] = Delivery{}
	s.queue = s.queue[1:]
	s.queueBytes -= size
	if len(s.queue) == 0 {
		s.queue = nil // frees the backing array, which a burst of messages may have made large
	}
}

func (s *Subscriber) evict(cause Cause) {
	if s.closeQueue() {
		s.hub.evicted[cause].Add(1)
		s.onEvict(cause)
	}
}

func (s *Subscriber) closeQueue() (wasOpen bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.queue) > 0 {
		s.pop()
	}
	wasOpen, s.closed = !s.closed, true
	return wasOpen
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
