package pubsub

import (
	"bytes"
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/relaypb"
)

// Kind is the kind of a subscription: a channel, a pattern or a shard channel. Subscriptions of different kinds are
// separate even if they have the same name.
type Kind = relaypb.Kind

// These are the kinds of subscription, for SUBSCRIBE, PSUBSCRIBE and SSUBSCRIBE. A pattern never matches a shard
// channel.
const (
	Channel      = relaypb.Kind_KIND_CHANNEL
	Pattern      = relaypb.Kind_KIND_PATTERN
	ShardChannel = relaypb.Kind_KIND_SHARD_CHANNEL
	kinds        = ShardChannel + 1
)

// Hub holds the subscriptions of one router. It is safe for concurrent use.
type Hub struct {
	match      func(pattern, channel []byte) bool
	queued     budget.Budget // limits the memory of the messages in the subscribers' queues
	subscribed budget.Shared // limits the memory of the subscriptions

	delivered, triedPatterns atomic.Int64
	evicted                  [causes]atomic.Int64
	evicting                 sync.Mutex

	interests interests

	mu          sync.RWMutex // taken before Subscriber.mu
	topics      [kinds]topics
	subscribers map[*Subscriber]struct{}
}

// topic is a channel or pattern with at least one subscriber.
type topic struct {
	name        []byte
	subscribers map[*Subscriber]struct{}
}

// topics holds the topics of one kind, by the prefix of their namespace and then by the rest of their name. An
// operation looks only at its own namespace. No inner map is empty.
type topics map[string]map[string]*topic

// cutNamespace splits the full name of a channel or pattern. The prefix of the root namespace is empty.
func cutNamespace(full []byte) (prefix, name []byte) {
	if prefix, name, ok := keyspace.CutNamespace(full); ok {
		return prefix, name
	}
	return nil, full
}

func (all topics) find(full []byte) *topic {
	prefix, name := cutNamespace(full)
	return all[string(prefix)][string(name)]
}

func (all topics) add(full []byte) *topic {
	t := &topic{name: bytes.Clone(full), subscribers: map[*Subscriber]struct{}{}}
	prefix, name := cutNamespace(full)
	if all[string(prefix)] == nil {
		all[string(prefix)] = map[string]*topic{}
	}
	all[string(prefix)][string(name)] = t
	return t
}

func (all topics) remove(full []byte) {
	prefix, name := cutNamespace(full)
	delete(all[string(prefix)], string(name))
	if len(all[string(prefix)]) == 0 {
		delete(all, string(prefix))
	}
}

// NewHub returns a hub that holds at most maxBytes of messages, and another maxBytes of subscriptions. It calls match
// only with a pattern and a channel of one namespace, and without the namespace's prefix.
func NewHub(maxBytes int64, match func(pattern, channel []byte) bool) *Hub {
	h := &Hub{match: match, subscribers: map[*Subscriber]struct{}{}}
	h.queued.Max, h.subscribed.Max = maxBytes, maxBytes
	for kind := range h.topics {
		h.topics[kind] = topics{}
	}
	h.interests = interests{version: 1, uses: map[interest]*interestUse{}, leases: map[*peer]time.Time{}}
	return h
}

// Join counts the hub's memory towards the router's overall memory limit. Call it before the hub's first use. The
// accounts may be nil.
func (h *Hub) Join(messages, subscriptions *budget.Account) {
	h.queued.Join(messages)
	h.subscribed.Join(subscriptions)
}

// SubscriptionRoom returns the memory budget for subscriptions. The caller uses it to explain why a subscription was
// refused.
func (h *Hub) SubscriptionRoom() *budget.Shared { return &h.subscribed }

// Topics counts the channels or patterns of the given kind that have a subscriber.
func (h *Hub) Topics(kind Kind) (n int) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	for _, own := range h.topics[kind] {
		n += len(own)
	}
	return n
}

// run executes an operation on this router's subscriptions, and never waits for a subscriber. An unknown operation,
// which a router of a later release may send, gets an empty result.
func (h *Hub) run(op *relaypb.Op) *relaypb.Result {
	result := &relaypb.Result{}
	if op.Kind < Channel || op.Kind >= kinds {
		return result
	}
	h.mu.RLock()
	defer h.mu.RUnlock()
	switch op.Verb {
	case relaypb.Verb_VERB_PUBLISH:
		result.Count = h.publish(&message{op: op}, "")
	case relaypb.Verb_VERB_COUNT_RECEIVERS:
		h.eachMatch(op, func(_ Kind, t *topic) { result.Count += int64(len(t.subscribers)) })
	case relaypb.Verb_VERB_COUNT_SUBSCRIBERS:
		if t := h.topics[op.Kind].find(op.Name); t != nil {
			result.Count = int64(len(t.subscribers))
		}
	case relaypb.Verb_VERB_LIST, relaypb.Verb_VERB_LIST_MATCHING:
		result.Names, result.Truncated = h.list(op)
	default: // not an operation on channels
	}
	return result
}

// PublishEvent queues a keyspace notification for this router's subscribers only. It skips any subscription whose
// channel or pattern does not begin with namePrefix. This lets the caller hide the event from patterns such as "*".
//
// "key" is the key that the event is about, which subscribers get from Delivery.Key. The Hub keeps the arguments
// without copying them.
func (h *Hub) PublishEvent(namePrefix string, channel, payload, key []byte) (receivers int64) {
	op := &relaypb.Op{Verb: relaypb.Verb_VERB_PUBLISH, Kind: Channel, Name: channel, Payload: payload}
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.publish(&message{op: op, key: key}, namePrefix)
}

func (h *Hub) publish(m *message, namePrefix string) (receivers int64) {
	h.eachMatch(m.op, func(kind Kind, t *topic) {
		if !bytes.HasPrefix(t.name, []byte(namePrefix)) {
			return
		}
		for s := range t.subscribers {
			if s.push(Delivery{kind, t, m}) {
				receivers++
			}
		}
	})
	h.delivered.Add(receivers)
	if h.overfull() {
		h.evictSlowest()
	}
	return receivers
}

func (h *Hub) eachMatch(op *relaypb.Op, visit func(Kind, *topic)) {
	prefix, channel := cutNamespace(op.Name)
	if t := h.topics[op.Kind][string(prefix)][string(channel)]; t != nil {
		visit(op.Kind, t)
	}
	if op.Kind != Channel {
		return
	}
	var tried int64
	for _, t := range h.topics[Pattern][string(prefix)] {
		tried++
		if h.match(t.name[len(prefix):], channel) {
			visit(Pattern, t)
		}
	}
	if tried > 0 {
		h.triedPatterns.Add(tried)
	}
}

func (h *Hub) overfull() bool { return h.queued.Overdrawn() }

// evictSlowest evicts the subscribers with the longest queues until the remaining messages fit the hub's memory
// limit. Refusing the new message instead would also hurt the subscribers that keep up.
func (h *Hub) evictSlowest() {
	h.evicting.Lock()
	defer h.evicting.Unlock()
	type backlog struct {
		of    *Subscriber
		bytes int
	}
	var all []backlog
	for s := range h.subscribers {
		if _, bytes := s.Backlog(); bytes > 0 {
			all = append(all, backlog{s, bytes})
		}
	}
	slices.SortFunc(all, func(a, b backlog) int { return cmp.Compare(b.bytes, a.bytes) })
	for _, b := range all {
		if !h.overfull() {
			return
		}
		b.of.evict(TooSlow)
	}
}

func (h *Hub) list(op *relaypb.Op) (names [][]byte, truncated bool) {
	const framing = 3 // the protobuf tag and length of each name, in bytes
	prefix, pattern := cutNamespace(op.Name)
	searched := topics{string(prefix): h.topics[op.Kind][string(prefix)]}
	if listsAllNamespaces(op) {
		searched = h.topics[op.Kind]
	}
	size := 0
	for _, own := range searched {
		for _, t := range own {
			if op.Verb == relaypb.Verb_VERB_LIST_MATCHING && !h.match(pattern, t.name[len(prefix):]) {
				continue
			}
			size += len(t.name) + framing
			if size > MaxListBytes {
				return nil, true
			}
			names = append(names, t.name)
		}
	}
	return names, false
}

func listsAllNamespaces(op *relaypb.Op) bool {
	return op.Verb == relaypb.Verb_VERB_LIST && !op.RootOnly
}
