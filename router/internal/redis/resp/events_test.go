package resp_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

func withEvents(classes string) func(*resp.Config) {
	return func(c *resp.Config) { c.KeyspaceEvents = classes }
}

const setChannel = "__keyevent@0__:set"

func TestEventsReachOnlyPatternsThatAskForThem(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := newFakeFeed()
		_, addr := f.serve(t, withEvents("KEA"))
		all, events := redistest.Dial(t, addr), redistest.Dial(t, addr)
		all.Do("psubscribe", "*")
		events.Do("psubscribe", "__key*__:*")
		f.put("a")
		resptest.ExpectPushes(t, events, "*4 pmessage __key*__:* __keyspace@0__:a set", "*4 pmessage __key*__:* __keyevent@0__:set a")
		resptest.Exchange(t, redistest.Dial(t, addr), "publish __keyspace@0__:a own", ":2")
		resptest.ExpectPushes(t, all, "*4 pmessage * __keyspace@0__:a own")
	})
}

func TestAnEventNeedsTheRightToItsKey(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := newFakeFeed()
		g, grant := guardWithReadable("own:")
		_, addr := f.serve(t, func(c *resp.Config) { c.Guard, c.KeyspaceEvents = g, "KEA" })
		byEvent, byKey := resptest.SubscribeTo(t, addr, setChannel), resptest.SubscribeTo(t, addr, "__keyspace@0__:other:1")
		f.put("other:1", "own:1")
		expectMessages(t, byEvent, setChannel, "own:1")
		resptest.Exchange(t, redistest.Dial(t, addr), "publish __keyspace@0__:other:1 published", ":1")
		expectMessages(t, byKey, "__keyspace@0__:other:1", "published")

		grant("own:", "other:")
		f.put("other:1")
		expectMessages(t, byEvent, setChannel, "other:1")

		grant("other:")
		f.put("own:1")
		expectClosed(t, byEvent)
	})
}

func TestAGapEndsTheConnectionsThatGetEvents(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := newFakeFeed()
		_, addr := f.serve(t, withEvents("KEA"))
		listener, other := resptest.SubscribeTo(t, addr, setChannel), resptest.SubscribeTo(t, addr, "news")
		f.refuse(errShardDown)
		expectClosed(t, listener)
		resptest.ExpectNoPush(t, other)

		// The confirmation waits for the feed, so no event after it is missed.
		again := redistest.Dial(t, addr)
		again.Send("subscribe " + setChannel + "\n")
		f.refuse(nil)
		resptest.ExpectPushes(t, again, "*3 subscribe "+setChannel+" :1")
		f.put("a")
		expectMessages(t, again, setChannel, "a")
	})
}

func TestWithoutEventsAGapEndsNoConnection(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := newFakeFeed()
		_, addr := f.serve(t, nil)
		listener, cache := resptest.SubscribeTo(t, addr, setChannel), dialTracking(t, addr)
		f.put("a")
		f.refuse(errShardDown)
		resptest.ExpectPushes(t, cache, flushPush)
		f.refuse(nil)
		resptest.ExpectPushes(t, cache, flushPush)
		resptest.ExpectNoPush(t, listener)
	})
}

func TestOnlyAnAdministratorChangesTheSetting(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		g, _ := guardWithReadable("")
		_, addr := newFakeFeed().serve(t, func(c *resp.Config) { c.Guard, c.KeyspaceEvents = g, "Egx" })
		const set = "config set notify-keyspace-events "
		resptest.Exchange(t, redistest.Dial(t, addr), set+"Ex; "+set+"KEA; config get notify*; config set save 1",
			"+OK -NOPERM *2 notify-keyspace-events gxE -ERR")
	})
}

// serveStoredEvents serves tenants whose policy stores the setting, unless driverDown is set.
func serveStoredEvents(t *testing.T, enabled bool) (s *tenants, driverDown *atomic.Bool) {
	s, driverDown = &tenants{fakeFeed: newFakeFeed(), t: t, guard: guard.Open()}, &atomic.Bool{}
	policy := resptest.NamespacePolicy(enabled)
	s.guard.Enforce(policy)
	s.server, s.addr = s.serve(t, func(c *resp.Config) {
		c.Guard, c.KeyspaceEvents = s.guard, "Eg"
		c.EditAccess = func(_ context.Context, _, _ string, edit func(*pdpb.AccessPolicy) error) error {
			if driverDown.Load() {
				return errors.New("no placement driver answers")
			}
			next := proto.CloneOf(s.guard.Policy().Record())
			err := edit(next)
			s.guard.Enforce(next)
			return err
		}
	})
	return s, driverDown
}

const setEvents, getEvents = "config set notify-keyspace-events ", "config get notify*"

func TestEachNamespaceHasItsOwnEvents(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, enabled := range []bool{false, true} {
			s, _ := serveStoredEvents(t, enabled)
			resptest.Exchange(t, s.dial("shop"), setEvents+"E$", "+OK")
			resptest.Exchange(t, s.dial("wiki"), getEvents+"; "+setEvents+"Ex", "*2 notify-keyspace-events gE +OK")
			resptest.Exchange(t, s.dial("root"), getEvents+"; "+setEvents+"Kg", "*2 notify-keyspace-events gE +OK")
			resptest.Exchange(t, s.dial("shop"), getEvents, "*2 notify-keyspace-events $E")
			inShop, inWiki := s.dial("shop"), s.dial("wiki")
			inShop.Do("subscribe", setChannel)
			inWiki.Do("subscribe", setChannel)
			s.put(string(resptest.Wiki.Database(0).Key([]byte("a"))), string(resptest.Shop.Database(0).Key([]byte("b"))))
			expectMessages(t, inShop, setChannel, "b")
			resptest.ExpectNoPush(t, inWiki)
		}
	})
}

func TestWhoMayStoreTheEventsOfANamespace(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s, driverDown := serveStoredEvents(t, true)
		c := s.dial("shop")
		resptest.Exchange(t, c, setEvents+"E; "+getEvents, "+OK *2 notify-keyspace-events gE") // it does not narrow the flag
		resptest.Exchange(t, c, setEvents+"KEA", "+OK")
		resptest.Exchange(t, s.dial("clerk"), setEvents+"Ex; "+setEvents+"m; "+getEvents, "+OK -NOPERM *2 notify-keyspace-events AKE")
		driverDown.Store(true)
		resptest.Exchange(t, c, setEvents+"AKE; "+setEvents+"Ex", "+OK -ERR")
		driverDown.Store(false)

		for i := 0; !strings.HasPrefix(c.Do("config", "set", "notify-keyspace-events", "KE"[i%2:]), "-TRYAGAIN"); i++ {
			if i == 100 {
				t.Fatal("the changes have no limit")
			}
		}
		resptest.Exchange(t, s.dial("wiki"), setEvents+"Ex", "+OK")
	})
}

func TestALateSettingEndsTheSubscribersThatMissedEvents(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s, _ := serveStoredEvents(t, true)
		inShop, inWiki := s.dial("shop"), s.dial("wiki")
		inShop.Do("subscribe", setChannel)
		inWiki.Do("subscribe", setChannel)
		old := s.guard.Policy()
		resptest.Exchange(t, s.dial("shop"), setEvents+"E$", "+OK")
		s.server.NoticePolicy(old, time.Second)
		resptest.ExpectNoPush(t, inShop)
		s.server.NoticePolicy(old, time.Minute)
		expectClosed(t, inShop)
		resptest.ExpectNoPush(t, inWiki)
	})
}
