package resp_test

import (
	"testing"

	"github.com/miruvor/miruvor/internal/redistest"
	"github.com/miruvor/miruvor/router/resp"
)

func withEvents(classes string) func(*resp.Config) {
	return func(c *resp.Config) { c.KeyspaceEvents = classes }
}

const setChannel = "__keyevent@0__:set"

func TestEventsReachOnlyPatternsThatAskForThem(t *testing.T) {
	f := newFakeFeed()
	_, addr := f.serve(t, withEvents("KEA"))
	all, events := redistest.Dial(t, addr), redistest.Dial(t, addr)
	all.Do("psubscribe", "*")
	events.Do("psubscribe", "__key*__:*")
	f.put("a")
	expectPushes(t, events, "*4 pmessage __key*__:* __keyspace@0__:a set", "*4 pmessage __key*__:* __keyevent@0__:set a")
	exchange(t, redistest.Dial(t, addr), "publish __keyspace@0__:a own", ":2")
	expectPushes(t, all, "*4 pmessage * __keyspace@0__:a own")
}

func TestAnEventNeedsTheRightToItsKey(t *testing.T) {
	f := newFakeFeed()
	g, grant := guardWithReadable("own:")
	_, addr := f.serve(t, func(c *resp.Config) { c.Guard, c.KeyspaceEvents = g, "KEA" })
	byEvent, byKey := subscribeTo(t, addr, setChannel), subscribeTo(t, addr, "__keyspace@0__:other:1")
	f.put("other:1", "own:1")
	expectMessages(t, byEvent, setChannel, "own:1")
	exchange(t, redistest.Dial(t, addr), "publish __keyspace@0__:other:1 published", ":1")
	expectMessages(t, byKey, "__keyspace@0__:other:1", "published")

	grant("own:", "other:")
	f.put("other:1")
	expectMessages(t, byEvent, setChannel, "other:1")

	grant("other:")
	f.put("own:1")
	expectClosed(t, byEvent)
}

func TestAGapEndsTheConnectionsThatGetEvents(t *testing.T) {
	f := newFakeFeed()
	_, addr := f.serve(t, withEvents("KEA"))
	listener, other := subscribeTo(t, addr, setChannel), subscribeTo(t, addr, "news")
	f.refuse(errShardDown)
	expectClosed(t, listener)
	expectNoPush(t, other)

	// The confirmation waits for the feed, so no event after it is missed.
	again := redistest.Dial(t, addr)
	again.Send("subscribe " + setChannel + "\n")
	f.refuse(nil)
	expectPushes(t, again, "*3 subscribe "+setChannel+" :1")
	f.put("a")
	expectMessages(t, again, setChannel, "a")
}

func TestWithoutEventsAGapEndsNoConnection(t *testing.T) {
	f := newFakeFeed()
	_, addr := f.serve(t, nil)
	listener, cache := subscribeTo(t, addr, setChannel), dialTracking(t, addr)
	f.put("a")
	f.refuse(errShardDown)
	expectPushes(t, cache, flushPush)
	f.refuse(nil)
	expectPushes(t, cache, flushPush)
	expectNoPush(t, listener)
}

func TestTheSettingReachesEveryRouter(t *testing.T) {
	f, peers := newFakeFeed(), newMesh(t, 3)
	start := func(i int) string {
		_, addr := f.serve(t, func(c *resp.Config) { c.Mesh = peers[i].Mesh })
		return addr
	}
	first, second := redistest.Dial(t, start(0)), start(1)
	early := subscribeTo(t, second, setChannel)
	exchange(t, first, "config set notify-keyspace-events E$", "+OK")
	late := subscribeTo(t, start(2), setChannel) // this router has missed the command
	f.put("a")
	expectMessages(t, early, setChannel, "a")
	expectMessages(t, late, setChannel, "a")

	exchange(t, redistest.Dial(t, second), "config set notify-keyspace-events Ex", "+OK")
	exchange(t, first, "config get notify*", "*2 notify-keyspace-events xE")
	f.put("a")
	expectNoPush(t, late)
}

func TestOnlyAnAdministratorChangesTheSetting(t *testing.T) {
	g, _ := guardWithReadable("")
	_, addr := newFakeFeed().serve(t, func(c *resp.Config) { c.Guard, c.KeyspaceEvents = g, "Egx" })
	const set = "config set notify-keyspace-events "
	exchange(t, redistest.Dial(t, addr), set+"Ex; "+set+"KEA; config get notify*; config set save 1",
		"+OK -NOPERM *2 notify-keyspace-events gxE -ERR")
}
