package pubsub

import (
	"fmt"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/proto/relaypb"
)

const shopNews, wikiNews = shop + "news", wiki + "news"

func expectEvicted(t *testing.T, what string, s *Subscriber, want bool) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed != want {
		t.Errorf("safety violation: %s is disconnected: %v, want %v", what, s.closed, want)
	}
}

func TestOnlyTheSubscribersThatMissMessagesAreDisconnected(t *testing.T) {
	for name, outage := range map[string]fault{
		"paused":           {router: 1, requests: incoming | outgoing},
		"cut off":          {router: 1, requests: incoming | outgoing, loses: true},
		"cut off, one way": {router: 1, requests: incoming, loses: true},
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				n := newNetwork(t, 1, 3)
				channel, pattern := n.subscribe(1, Channel, shopNews), n.subscribe(1, Pattern, shop+"n")
				otherNamespace, otherRouter := n.subscribe(1, Channel, wikiNews), n.subscribe(2, Channel, shopNews)

				n.inject(outage, 13*time.Second)
				n.publish(0, Channel, shopNews, 1)
				n.pass(14 * time.Second)

				expectEvicted(t, "the subscriber of the channel", channel, true)
				expectEvicted(t, "the subscriber of the pattern", pattern, true)
				expectEvicted(t, "another namespace", otherNamespace, false)
				expectEvicted(t, "the subscriber on another router", otherRouter, false)

				again := n.subscribe(1, Channel, shopNews)
				n.pass(time.Minute)
				n.publish(0, Channel, shopNews, 2)
				expectEvicted(t, "a later subscriber", again, false)
			})
		})
	}
}

func TestAnOutageThatLosesNoMessageDisconnectsNoSubscriber(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		n := newNetwork(t, 1, 2)
		s := n.subscribe(1, Channel, shopNews)
		outage := fault{router: 1, requests: incoming | outgoing, loses: true}
		n.inject(outage, 5*time.Second)
		n.publish(0, Channel, shopNews, 0)
		n.pass(6 * time.Second)
		n.inject(outage, time.Minute)
		n.pass(2 * time.Minute)
		if messages, _ := s.Backlog(); messages != 1 {
			t.Errorf("the subscriber has %d messages, want 1", messages)
		}
	})
}

func TestARouterThatWasForgottenDisconnectsItsSubscribersWhenItReturns(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		n := newNetwork(t, 1, 2)
		s, publisher := n.subscribe(1, Channel, shopNews), n.routers[0]
		n.inject(fault{router: 1, requests: incoming | outgoing, loses: true}, 2*time.Minute)
		publisher.SetRouters(1, []*pdpb.RouterReport{{PeerId: publisher.ID()}})
		n.pass(time.Minute)
		if publisher.findPeer(t.Context(), n.routers[1].ID(), false) != nil {
			t.Fatal("the publisher still knows the other router")
		}
		n.publish(0, Channel, shopNews, 0)
		n.pass(time.Minute)
		n.list()
		n.pass(time.Second)
		expectEvicted(t, "the subscriber", s, true)
	})
}

func TestAGapInVeryManyNamespacesConcernsAll(t *testing.T) {
	p := &peer{mesh: NewMesh(nil, Config{})}
	defer p.mesh.Close()
	for i := range 2 * maxGapInterests {
		p.drop(&relaypb.Op{Verb: relaypb.Verb_VERB_PUBLISH, Kind: Channel, Name: fmt.Appendf(nil, "__ns:n%d__:c", i)})
	}
	if got := p.unconfirmedGap(); !got.Everywhere || len(got.Hashes) > 0 {
		t.Errorf("the gap lists %d interests, and concerns all: %v", len(got.Hashes), got.Everywhere)
	}
}
