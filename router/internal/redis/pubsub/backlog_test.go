package pubsub

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/proto/relaypb"
)

// subscribeDuringPause starts router 1 anew while router 0 is paused, and subscribes there. Router 0 has resumed at the
// return, but has not yet read the new list of routers.
func subscribeDuringPause(n *network) *Subscriber {
	n.sendNews("before the pause")
	n.inject(fault{router: 0, requests: incoming | outgoing}, 5*time.Second)
	n.routers[1].Close()
	n.start(1)
	started := n.routers[1]
	started.SetRouters(1, []*pdpb.RouterReport{{RedisAddr: "redis:1", PeerAddr: "0", PeerId: n.routers[0].ID()}, {PeerId: started.ID()}})
	started.AwaitJoined()
	s := n.subscribe(1, Channel, shopNews)
	n.pass(5 * time.Second)
	return s
}

// sendNews publishes on router 0, and does not wait for the other routers.
func (n *network) sendNews(payloads ...string) {
	for _, payload := range payloads {
		n.routers[0].Start(&relaypb.Op{Verb: relaypb.Verb_VERB_PUBLISH, Kind: Channel, Name: []byte(shopNews), Payload: []byte(payload)})
	}
}

func expectMessages(t *testing.T, s *Subscriber, want ...string) {
	t.Helper()
	var got []string
	for d := range s.Drain {
		got = append(got, string(d.Payload()))
	}
	if !slices.Equal(got, want) {
		t.Errorf("safety violation: received %.20q, want %.20q", got, want)
	}
}

func TestMessagesPublishedRightAfterAPauseReachARouterThatStartedMeanwhile(t *testing.T) {
	for name, early := range map[string][]string{"small": {"1", "2"}, "large": {strings.Repeat("x", maxBacklogBytes/2)}} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				n := newNetwork(t, 1, 2)
				s := subscribeDuringPause(n)
				n.sendNews(early...)
				n.list()
				n.sendNews("later")
				n.pass(time.Second)
				expectEvicted(t, "the subscriber", s, false)
				expectMessages(t, s, append(early, "later")...)
			})
		})
	}
}

func TestASubscriberIsDisconnectedIfItsMessagesHaveLeftTheBacklog(t *testing.T) {
	for name, delay := range map[string]func(*network){
		"too many": func(n *network) { n.sendNews(strings.Repeat("x", maxBacklogBytes)) },
		"too old":  func(n *network) { n.pass(time.Minute) },
		"its router is unreachable": func(n *network) {
			n.inject(fault{router: 1, requests: incoming | outgoing, loses: true}, 15*time.Second)
			n.list()
			n.pass(12 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				n := newNetwork(t, 1, 2)
				s := subscribeDuringPause(n)
				n.sendNews("lost")
				delay(n)
				n.list()
				n.sendNews("later")
				n.pass(5 * time.Second)
				expectEvicted(t, "the subscriber", s, true)
			})
		})
	}
}

func TestANewRouterKeepsItsFirstSubscribersAndGivesThemNoEarlierMessage(t *testing.T) {
	for seed := range uint64(20) {
		waittest.InVirtualTime(t, func(t *testing.T) {
			n := newNetwork(t, seed, 3)
			n.sendNews(strings.Repeat("x", maxBacklogBytes), "earlier")
			n.restart(1)
			n.routers[1].AwaitJoined()
			s := n.subscribe(1, Channel, shopNews)
			n.sendNews("later")
			n.pass(time.Second)
			expectEvicted(t, "the first subscriber", s, false)
			expectMessages(t, s, "later")
		})
	}
}
