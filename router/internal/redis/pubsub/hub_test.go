package pubsub

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/proto/relaypb"
)

func subscribe(h *Hub) *Subscriber {
	s := h.NewSubscriber("", func(Cause) {})
	s.Subscribe(Channel, [][]byte{[]byte("c"), []byte("c")})
	return s
}

func publication(payload string) *relaypb.Op {
	return &relaypb.Op{Verb: relaypb.Verb_VERB_PUBLISH, Kind: Channel, Name: []byte("c"), Payload: []byte(payload)}
}

func TestASharedMessageIsChargedOnceAndCloseFreesEverything(t *testing.T) {
	h := NewHub(1<<20, bytes.Equal)
	var all []*Subscriber
	for range 100 {
		all = append(all, subscribe(h))
	}
	if got := h.run(publication(string(make([]byte, 1<<19)))).Count; got != 100 || h.evicted[TooSlow].Load() > 0 {
		t.Errorf("%d receivers, %d evicted", got, h.evicted[TooSlow].Load())
	}
	for range all[0].Drain {
		all[0].evict(TooSlow) // as if its write were blocked
	}
	for _, s := range all {
		s.Close()
	}
	if h.queued.Used() != 0 || h.subscribed.Used() != 0 || h.Topics(Channel) != 0 || h.countSubscribers() != 0 {
		t.Errorf("left: %d bytes of messages, %d of subscriptions, %d channels", h.queued.Used(), h.subscribed.Used(), h.Topics(Channel))
	}
}

func TestSubscriptionsAndTheirListAreBounded(t *testing.T) {
	h := NewHub(20<<20, bytes.Equal)
	var names [][]byte
	for i := range 1100 {
		names = append(names, fmt.Appendf(nil, "%0*d", MaxNameBytes, i))
	}
	first, second, third := subscribe(h), subscribe(h), subscribe(h)
	for i, s := range []*Subscriber{first, first, second, third} {
		if _, ok := s.Subscribe(Pattern, names); ok != (i%2 == 0) {
			t.Errorf("subscription %d: accepted is %v", i, ok)
		}
	}
	if !h.run(&relaypb.Op{Verb: relaypb.Verb_VERB_LIST, Kind: Pattern}).Truncated {
		t.Error("the list has no bound")
	}
}
