package resp_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
)

const flushPush = ">2 invalidate _"

func invalidation(key string) string { return ">2 invalidate *1 " + key }

func dialTracking(t *testing.T, addr string, options ...string) *redistest.Conn {
	t.Helper()
	c := redistest.Dial(t, addr)
	c.Do("hello", "3")
	exchange(t, c, strings.Join(append([]string{"client tracking on"}, options...), " "), "+OK")
	return c
}

func clientID(c *redistest.Conn) string { return strings.Trim(c.Do("client", "id"), ":\r\n") }

func TestAChangeThatOvertakesAReadIsReportedAfterItsReply(t *testing.T) {
	for _, test := range []struct{ options, commands, want string }{
		{"", "get {t}a", "old"},
		{"bcast", "get {t}a", "old"},
		{"", "mget {t}a " + strings.Repeat("b ", 1100) + "b", "*1102 old" + strings.Repeat(" _", 1101)},
		{"", "multi; get {t}a; exec", "+OK +QUEUED *1 old"},
		{"optin", "client caching yes; multi; pttl {t}a; get {t}a; exec", "+OK +OK +QUEUED +QUEUED *2 :-1 old"},
		{"optin", "multi; client caching yes; get {t}a; exec", "+OK +QUEUED +QUEUED *2 +OK old"},
		{"", "eval return(redis.call('get',KEYS[1])) 1 {t}a", "old"},
		{"", "eval return(redis.call('get','{t}a')) 0", "old"},
		{"", "multi; eval return(redis.call('get','{t}a')) 0; exec", "+OK +QUEUED *1 old"},
	} {
		t.Run(fmt.Sprintf("%s %.40s", test.options, test.commands), func(t *testing.T) {
			f := newFakeFeed()
			f.data.Put("{t}a", "old")
			var changed atomic.Bool
			f.afterRead = func(key string) {
				if key == "{t}a" && !changed.Swap(true) {
					f.put(key)
				}
			}
			_, addr := f.serve(t, nil)
			c := dialTracking(t, addr, strings.Fields(test.options)...)
			exchange(t, c, test.commands, test.want)
			c.Send("ping\n")
			expectPushes(t, c, invalidation("{t}a"), "+PONG")
		})
	}
}

func TestAChangeThatTheReadHasShownIsNotReported(t *testing.T) {
	f := newFakeFeed()
	_, addr := f.serve(t, nil)
	c := dialTracking(t, addr)
	exchange(t, c, "set a 1; get a", "+OK 1")
	f.deliver(f.change("a"))
	expectNoPush(t, c)

	// The client still holds the first reply, although a later read has shown the change.
	f.data.Put("a", "22")
	exchange(t, c, "strlen a", ":2")
	f.deliver(f.change("a"))
	expectPushes(t, c, invalidation("a"))
	f.put("a")
	expectNoPush(t, c)
}

func TestAScriptsReadIsNotHiddenByALaterRead(t *testing.T) {
	f := newFakeFeed()
	f.data.Put("a", "old")
	var changed atomic.Bool
	f.afterRead = func(key string) {
		if !changed.Swap(true) {
			f.data.Put(key, "new")
		}
	}
	_, addr := f.serve(t, nil)
	c := dialTracking(t, addr)
	exchange(t, c, "eval return(redis.call('get','a')) 1 a; get a", "old new")
	f.deliver(f.change("a"))
	expectPushes(t, c, invalidation("a"))
}

func TestOwnWritesAreReportedWithoutTheFeed(t *testing.T) {
	for _, write := range []string{
		"set {t}a 2", "del {t}a", "incr {t}a", "expire {t}a 100", "set {t}a 2 ifne 3", "rename {t}a {t}b", "mset {t}a 2 b 2",
		"multi; set {t}a 2; exec", "eval redis.call('del','{t}a') 0",
	} {
		_, addr := newFakeFeed().serve(t, nil)
		c := dialTracking(t, addr)
		exchange(t, c, "set {t}a 1; get {t}a; setnx {t}a 2; msetnx {t}a 2; set {t}a 2 ifne 1", "+OK 1 :0 :0 _")
		expectNoPush(t, c)
		c.Send(script(write))
		for range strings.SplitSeq(write, "; ") {
			c.Answer()
		}
		expectPushes(t, c, invalidation("{t}a"))
	}
}

func TestNoLoopLeavesOutOnlyOwnChanges(t *testing.T) {
	for _, options := range [][]string{{"noloop"}, {"noloop", "bcast"}} {
		f := newFakeFeed()
		f.data.Put("a", "1")
		_, addr := f.serve(t, nil)
		c := dialTracking(t, addr, options...)
		exchange(t, c, "get a; incr a", "1 :2")
		f.deliver(f.change("a"))
		expectNoPush(t, c)

		f.data.Put("a", "5")
		foreign := f.change("a")
		exchange(t, c, "incr a", ":6")
		f.deliver(foreign, f.change("a"))
		expectPushes(t, c, invalidation("a"))

		exchange(t, c, "get a", "6")
		f.data.Put("a", "7")
		c.Do("setrange", "a", "0", "") // returns the version of the other write
		f.deliver(f.change("a"))
		expectPushes(t, c, invalidation("a"))
	}
}

func TestWithoutTheFeedNothingStaysCached(t *testing.T) {
	f := newFakeFeed()
	_, addr := f.serve(t, nil)
	before := dialTracking(t, addr)
	f.refuse(errShardDown)
	expectPushes(t, before, flushPush)
	all := []*redistest.Conn{before, dialTracking(t, addr), dialTracking(t, addr, "bcast")}
	for _, c := range all {
		for _, read := range []string{"get a", "eval return(redis.call('get','a')) 0"} {
			exchange(t, c, read, "_")
			expectPushes(t, c, invalidation("a"))
		}
	}
	f.refuse(nil)
	for _, c := range all {
		expectPushes(t, c, flushPush)
		exchange(t, c, "get a", "_")
		expectNoPush(t, c)
	}
	f.put("a")
	for _, c := range all {
		expectPushes(t, c, invalidation("a"))
	}
}

func TestTrackingThatBeginsInsideExecFlushes(t *testing.T) {
	_, addr := newFakeFeed().serve(t, nil)
	c := redistest.Dial(t, addr)
	c.Do("hello", "3")
	exchange(t, c, "multi; client tracking on; get a; exec", "+OK +QUEUED +QUEUED *2 +OK _")
	expectPushes(t, c, flushPush)
}

func TestPrefixesNameOnlyReadableKeysAndARevocationFlushes(t *testing.T) {
	f := newFakeFeed()
	g, grant := guardWithReadable("own:")
	_, addr := f.serve(t, func(c *resp.Config) { c.Guard = g })
	broadcast, plain := dialTracking(t, addr, "bcast"), dialTracking(t, addr)
	f.put("other:1", "own:1")
	expectPushes(t, broadcast, invalidation("own:1"))
	exchange(t, plain, "get own:1", "new")

	grant("own:", "other:")
	expectNoPush(t, broadcast)
	expectNoPush(t, plain)
	grant("other:")
	expectPushes(t, broadcast, flushPush)
	expectPushes(t, plain, flushPush)
	f.put("own:1")
	expectNoPush(t, broadcast)
	expectNoPush(t, plain)

	exchange(t, broadcast, "auth ann secret", "+OK")
	expectPushes(t, broadcast, flushPush)
}

func TestRedirectReachesAnIdleConnectionOfTheSameUser(t *testing.T) {
	f := newFakeFeed()
	g, _ := guardWithReadable("")
	s, addr := f.serve(t, func(c *resp.Config) { c.Guard = g })
	target := redistest.Dial(t, addr)
	target.Do("hello", "3")
	id := clientID(target)
	target.Send("*2\r\n$4\r\necho\r\n") // the read of a partial command is interrupted too
	c := dialTracking(t, addr, "redirect", id)
	exchange(t, c, "get a; get b", "_ _")
	f.put("a")
	expectPushes(t, target, invalidation("a"))
	target.Send("$4\r\nrest\r\n")
	expectPushes(t, target, "rest")

	exchange(t, target, "auth ann secret", "+OK")
	f.put("b")
	expectPushes(t, target, flushPush)
	exchange(t, c, "client tracking on redirect "+id+"; get a", "-ERR new")

	target.Close()
	waittest.Until(t, "the target is gone", func() bool { return s.Clients() == 1 })
	f.put("a")
	expectPushes(t, c, ">2 tracking-redir-broken :"+id)
	exchange(t, c, "client trackinginfo", "%3 flags ~2 on broken_redirect redirect :"+id+" prefixes *0")
	if s.Charged() != 0 {
		t.Errorf("%d bytes stay charged", s.Charged())
	}
}

func TestACacheIsFlushedWhenItsReadingConnectionEnds(t *testing.T) {
	_, addr := newFakeFeed().serve(t, nil)
	target, c := redistest.Dial(t, addr), redistest.Dial(t, addr)
	exchange(t, c, "client tracking on redirect "+clientID(target)+"; get a", "+OK $-1")
	target.Do("subscribe", "__redis__:invalidate")
	c.Close()
	expectPushes(t, target, "*3 message __redis__:invalidate $-1")
}

func TestClientReplyOffDoesNotSilenceInvalidations(t *testing.T) {
	f := newFakeFeed()
	_, addr := f.serve(t, nil)
	c := dialTracking(t, addr)
	exchange(t, c, "get a", "_")
	c.Send("client reply off\nset a 1\n")
	expectPushes(t, c, invalidation("a"))
	exchange(t, c, "client reply on", "+OK")
}
