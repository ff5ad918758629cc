package pubsub

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/relaypb"
)

const shop, wiki = "{__ns:shop__}", "__ns:wiki__:"

func TestAnOperationGoesOnlyToRoutersWithSubscribersForIt(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		n := newNetwork(t, 1, 6)
		n.subscribe(1, Channel, shop+"a")
		n.subscribe(2, Pattern, wiki+"a")
		n.subscribe(3, ShardChannel, shop+"a")
		n.subscribe(4, ShardChannel, shop+"b")
		n.expectReached("subscribing while no router publishes")
		n.publish(0, Channel, "a", 0)
		n.expectReached("the first message", 1, 2, 3, 4, 5)

		n.publish(0, Channel, "a", 0)
		n.expectReached("the root")
		n.publish(0, Channel, shop+"a", 1)
		n.expectReached("a channel", 1)
		n.publish(0, Channel, wiki+"a", 1)
		n.expectReached("a pattern", 2)
		n.publish(0, ShardChannel, shop+"a", 1)
		n.expectReached("a shard channel", 3)
		n.routers[0].Start(&relaypb.Op{Verb: relaypb.Verb_VERB_LIST_MATCHING, Kind: ShardChannel, Name: []byte(shop + "a")}).Wait()
		n.expectReached("a list of shard channels", 3, 4)
		n.routers[0].Start(&relaypb.Op{Verb: relaypb.Verb_VERB_LIST, Kind: Channel, RootOnly: true}).Wait()
		n.expectReached("a list of the root")

		n.subscribe(5, Channel, shop+"a")
		n.expectReached("a first subscriber", 0)
		n.publish(0, Channel, shop+"a", 2)
		n.expectReached("the channel again", 1, 5)
	})
}

func TestABusyPublisherOnlyRenewsItsLeases(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		n := newNetwork(t, 1, 2)
		n.publish(0, Channel, "a", 0)
		for range 1000 {
			if len(n.routers[0].Start(publication("")).parts) > 0 {
				t.Fatal("a message waits for a router without subscribers")
			}
			n.pass(leaseTime / 200)
		}
		if got, _ := n.countRequests(); got[1] > 7 {
			t.Errorf("%d requests within five leases", got[1])
		}
	})
}

func TestAnInterestLingersAndIsThenWithdrawn(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		n := newNetwork(t, 1, 2)
		n.subscribe(1, Channel, "a", "a").Close()
		n.pass(lingerTime / 2)
		n.publish(0, Channel, "a", 0)
		n.countRequests()
		n.subscribe(1, Channel, "b").Close()
		n.expectReached("subscribing again")
		n.pass(2 * lingerTime)
		n.publish(0, Channel, "a", 0)
		n.countRequests()
		n.publish(0, Channel, "a", 0)
		n.expectReached("long after the last subscriber")
	})
}

func TestSubscribersOutwaitTheLeaseOfARouterThatMissesTheAnnouncement(t *testing.T) {
	for _, loses := range []bool{false, true} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			n := newNetwork(t, 1, 2)
			n.publish(0, Channel, "a", 0)
			n.inject(fault{router: 0, requests: incoming, loses: loses}, time.Hour)
			go n.subscribe(1, Channel, "b")
			n.pass(time.Millisecond)
			n.subscribe(1, Channel, "a") // finds the announcement under way
			n.publish(0, Channel, "a", 1)
			began := time.Now()
			n.subscribe(1, Channel, shop+"a")
			if time.Since(began) > 0 {
				t.Error("a later subscriber waits too")
			}
			n.publish(0, Channel, shop+"a", 1)
		})
	}
}

func TestASetThatAnAnnouncementHasOvertakenDoesNotUndoIt(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		n := newNetwork(t, 1, 2)
		n.inject(fault{router: 0, responses: outgoing}, time.Second/2)
		first := n.routers[0].Start(publication(""))
		n.pass(time.Second / 4)
		n.subscribe(1, Channel, "a")
		first.Wait()
		n.publish(0, Channel, "a", 1)
	})
}

func TestALateLeaseEndsNoLater(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		n := newNetwork(t, 1, 2)
		n.inject(fault{router: 0, responses: outgoing}, time.Second/2)
		n.publish(0, Channel, "a", 0)
		n.inject(fault{router: 0, requests: incoming}, time.Hour)
		n.subscribe(1, Channel, "a")
		n.publish(0, Channel, "a", 1)
	})
}

func TestANewSubscriberFindsNoGapAfterQueuedMessages(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		n := newNetwork(t, 1, 2)
		publisher := n.routers[0]
		n.inject(fault{router: 0, responses: outgoing}, time.Second/2)
		publisher.Start(publication("asks for the lease"))
		n.pass(time.Second / 4)
		publisher.Start(publication("queued"))
		n.inject(fault{router: 0, requests: outgoing}, time.Second/2)
		n.pass(time.Second / 3)
		publisher.Start(publication("omitted"))
		r := router{subscriber: n.subscribe(1, Channel, "c")}
		publisher.Start(publication("sent")).Wait()
		r.expect(t, "sent")
	})
}

func TestARouterWithTooManyInterestsGetsEverything(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		n := newNetwork(t, 1, 3)
		var names []string
		for i := range maxInterests + 1 {
			names = append(names, fmt.Sprintf("__ns:n%d__:a", i))
		}
		n.publish(0, Channel, "a", 0)
		n.subscribe(1, Channel, names...)
		n.publish(0, Channel, names[0], 1)
		n.publish(2, Channel, names[0], 1)
		for _, i := range []int{0, 2} {
			n.publish(i, Channel, names[1], 1)
			if p := n.routers[i].findPeer(t.Context(), n.routers[1].ID(), false); len(p.lease.sorted) > 0 {
				t.Errorf("router %d holds %d interests", i, len(p.lease.sorted))
			}
		}
	})
}

// Routers of different releases compare these numbers.
func TestTheHashOfAnInterestIsFixed(t *testing.T) {
	const want = "eb29291f8e8c0000 eb29291f8e8c088a"
	if got := fmt.Sprintf("%x %x", interestOf(Pattern, []byte(shop+"a")), interestOf(ShardChannel, []byte(shop+"a"))); got != want {
		t.Error(got)
	}
}

func TestAPublicationTriesOnlyThePatternsOfItsNamespace(t *testing.T) {
	var tried []string
	h := NewHub(1<<20, func(pattern, _ []byte) bool {
		tried = append(tried, string(pattern))
		return true
	})
	h.NewSubscriber("", func(Cause) {}).Subscribe(Pattern, [][]byte{[]byte("root"), []byte(shop + "shop"), []byte(wiki + "wiki")})
	h.run(&relaypb.Op{Verb: relaypb.Verb_VERB_PUBLISH, Kind: Channel, Name: []byte(shop + "a")})
	h.PublishEvent("", []byte("a"), nil, nil)
	if fmt.Sprint(tried) != "[shop root]" {
		t.Errorf("tried the patterns %q", tried)
	}
}

func TestAnIdleRouterSendsFewRequestsHoweverManyPeersItHas(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const routers, seconds = 20, 400
		n := newNetwork(t, 1, routers)
		for second := range seconds {
			for _, m := range n.routers {
				m.ReportUsage(nil)
			}
			if n.pass(time.Second); second == 2 {
				n.countRequests()
			}
		}
		if _, total := n.countRequests(); total > routers*seconds/10 {
			t.Errorf("%d requests", total)
		}
	})
}

func TestOnlyRoutersThatAnswerCountAsReportingOnceAQuotaIsInUse(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		n := newNetwork(t, 1, 4, 3)
		// expect lets all routers report three times, and compares the calls of OnUsage in the last round.
		expect := func(usageOfFirst []*relaypb.AccountUsage, want map[[2]int]int) {
			t.Helper()
			for range 3 {
				clear(n.reports)
				n.routers[0].ReportUsage(usageOfFirst)
				for _, m := range n.routers[1:] {
					m.ReportUsage(nil)
				}
				n.pass(time.Second)
				n.countRequests() // orders the accesses to n.reports
			}
			if !maps.Equal(n.reports, want) {
				t.Errorf("the reports by receiver and size are %v, want %v", n.reports, want)
			}
		}
		idle := map[[2]int]int{{0, 0}: 3, {1, 0}: 3, {2, 0}: 3, {3, 0}: 3}
		expect(nil, idle)
		busy := []*relaypb.AccountUsage{{}}
		expect(busy, map[[2]int]int{{0, 0}: 3, {1, 0}: 2, {1, 1}: 1, {2, 0}: 2, {2, 1}: 1, {3, 0}: 2, {3, 1}: 1})
		expect(nil, idle)
		n.inject(fault{router: 0, requests: incoming | outgoing}, time.Hour)
		expect(busy, map[[2]int]int{{1, 0}: 3, {2, 0}: 3, {3, 0}: 2})
	})
}
