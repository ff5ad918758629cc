package resp_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

const flushPush = ">2 invalidate _"

func invalidation(key string) string { return ">2 invalidate *1 " + key }

func dialTracking(t *testing.T, addr string, options ...string) *redistest.Conn {
	t.Helper()
	c := redistest.Dial(t, addr)
	c.Do("hello", "3")
	resptest.Exchange(t, c, strings.Join(append([]string{"client tracking on"}, options...), " "), "+OK")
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
			waittest.InVirtualTime(t, func(t *testing.T) {
				f := newFakeFeed()
				f.Data.Put("{t}a", "old")
				var changed atomic.Bool
				f.afterRead = func(key string) {
					if key == "{t}a" && !changed.Swap(true) {
						f.put(key)
					}
				}
				_, addr := f.serve(t, nil)
				c := dialTracking(t, addr, strings.Fields(test.options)...)
				resptest.Exchange(t, c, test.commands, test.want)
				c.Send("ping\n")
				resptest.ExpectPushes(t, c, invalidation("{t}a"), "+PONG")
			})
		})
	}
}

func TestAChangeThatTheReadHasShownIsNotReported(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := newFakeFeed()
		_, addr := f.serve(t, nil)
		c := dialTracking(t, addr)
		resptest.Exchange(t, c, "set a 1; get a", "+OK 1")
		f.deliver(f.change("a"))
		resptest.ExpectNoPush(t, c)

		// The client still holds the first reply, although a later read has shown the change.
		f.Data.Put("a", "22")
		resptest.Exchange(t, c, "strlen a", ":2")
		f.deliver(f.change("a"))
		resptest.ExpectPushes(t, c, invalidation("a"))
		f.put("a")
		resptest.ExpectNoPush(t, c)
	})
}

func TestAScriptsReadIsNotHiddenByALaterRead(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := newFakeFeed()
		f.Data.Put("a", "old")
		var changed atomic.Bool
		f.afterRead = func(key string) {
			if !changed.Swap(true) {
				f.Data.Put(key, "new")
			}
		}
		_, addr := f.serve(t, nil)
		c := dialTracking(t, addr)
		resptest.Exchange(t, c, "eval return(redis.call('get','a')) 1 a; get a", "old new")
		f.deliver(f.change("a"))
		resptest.ExpectPushes(t, c, invalidation("a"))
	})
}

func TestOwnWritesAreReportedWithoutTheFeed(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, write := range []string{
			"set {t}a 2", "del {t}a", "incr {t}a", "expire {t}a 100", "set {t}a 2 ifne 3", "rename {t}a {t}b", "mset {t}a 2 b 2",
			"multi; set {t}a 2; exec", "eval redis.call('del','{t}a') 0",
		} {
			_, addr := newFakeFeed().serve(t, nil)
			c := dialTracking(t, addr)
			resptest.Exchange(t, c, "set {t}a 1; get {t}a; setnx {t}a 2; msetnx {t}a 2; set {t}a 2 ifne 1", "+OK 1 :0 :0 _")
			resptest.ExpectNoPush(t, c)
			c.Send(resptest.Commands(write))
			for range strings.SplitSeq(write, "; ") {
				c.Answer()
			}
			resptest.ExpectPushes(t, c, invalidation("{t}a"))
		}
	})
}

func TestNoLoopLeavesOutOnlyOwnChanges(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, options := range [][]string{{"noloop"}, {"noloop", "bcast"}} {
			f := newFakeFeed()
			f.Data.Put("a", "1")
			_, addr := f.serve(t, nil)
			c := dialTracking(t, addr, options...)
			resptest.Exchange(t, c, "get a; incr a", "1 :2")
			f.deliver(f.change("a"))
			resptest.ExpectNoPush(t, c)

			f.Data.Put("a", "5")
			foreign := f.change("a")
			resptest.Exchange(t, c, "incr a", ":6")
			f.deliver(foreign, f.change("a"))
			resptest.ExpectPushes(t, c, invalidation("a"))

			resptest.Exchange(t, c, "get a", "6")
			f.Data.Put("a", "7")
			c.Do("setrange", "a", "0", "") // returns the version of the other write
			f.deliver(f.change("a"))
			resptest.ExpectPushes(t, c, invalidation("a"))
		}
	})
}

func TestWithoutTheFeedNothingStaysCached(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := newFakeFeed()
		_, addr := f.serve(t, nil)
		before := dialTracking(t, addr)
		f.refuse(errShardDown)
		resptest.ExpectPushes(t, before, flushPush)
		all := []*redistest.Conn{before, dialTracking(t, addr), dialTracking(t, addr, "bcast")}
		for _, c := range all {
			for _, read := range []string{"get a", "eval return(redis.call('get','a')) 0"} {
				resptest.Exchange(t, c, read, "_")
				resptest.ExpectPushes(t, c, invalidation("a"))
			}
		}
		f.refuse(nil)
		for _, c := range all {
			resptest.ExpectPushes(t, c, flushPush)
			resptest.Exchange(t, c, "get a", "_")
			resptest.ExpectNoPush(t, c)
		}
		f.put("a")
		for _, c := range all {
			resptest.ExpectPushes(t, c, invalidation("a"))
		}
	})
}

func TestTrackingThatBeginsInsideExecFlushes(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		_, addr := newFakeFeed().serve(t, nil)
		c := redistest.Dial(t, addr)
		c.Do("hello", "3")
		resptest.Exchange(t, c, "multi; client tracking on; get a; exec", "+OK +QUEUED +QUEUED *2 +OK _")
		resptest.ExpectPushes(t, c, flushPush)
	})
}

func TestPrefixesNameOnlyReadableKeysAndARevocationFlushes(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := newFakeFeed()
		g, grant := guardWithReadable("own:")
		_, addr := f.serve(t, func(c *resp.Config) { c.Guard = g })
		broadcast, plain := dialTracking(t, addr, "bcast"), dialTracking(t, addr)
		f.put("other:1", "own:1")
		resptest.ExpectPushes(t, broadcast, invalidation("own:1"))
		resptest.Exchange(t, plain, "get own:1", "new")

		grant("own:", "other:")
		resptest.ExpectNoPush(t, broadcast)
		resptest.ExpectNoPush(t, plain)
		grant("other:")
		resptest.ExpectPushes(t, broadcast, flushPush)
		resptest.ExpectPushes(t, plain, flushPush)
		f.put("own:1")
		resptest.ExpectNoPush(t, broadcast)
		resptest.ExpectNoPush(t, plain)

		resptest.Exchange(t, broadcast, "auth ann secret", "+OK")
		resptest.ExpectPushes(t, broadcast, flushPush)
	})
}

func TestRedirectReachesAnIdleConnectionOfTheSameUser(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := newFakeFeed()
		g, _ := guardWithReadable("")
		s, addr := f.serve(t, func(c *resp.Config) { c.Guard = g })
		target := redistest.Dial(t, addr)
		target.Do("hello", "3")
		id := clientID(target)
		target.Send("*2\r\n$4\r\necho\r\n") // the read of a partial command is interrupted too
		c := dialTracking(t, addr, "redirect", id)
		resptest.Exchange(t, c, "get a; get b", "_ _")
		f.put("a")
		resptest.ExpectPushes(t, target, invalidation("a"))
		target.Send("$4\r\nrest\r\n")
		resptest.ExpectPushes(t, target, "rest")

		resptest.Exchange(t, target, "auth ann secret", "+OK")
		f.put("b")
		resptest.ExpectPushes(t, target, flushPush)
		resptest.Exchange(t, c, "client tracking on redirect "+id+"; get a", "-ERR new")

		target.Close()
		waittest.Until(t, "the target is gone", func() bool { return s.Clients() == 1 })
		f.put("a")
		resptest.ExpectPushes(t, c, ">2 tracking-redir-broken :"+id)
		resptest.Exchange(t, c, "client trackinginfo", "%3 flags ~2 on broken_redirect redirect :"+id+" prefixes *0")
		if s.Charged() != 0 {
			t.Errorf("%d bytes stay charged", s.Charged())
		}
	})
}

func TestACacheIsFlushedWhenItsReadingConnectionEnds(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		_, addr := newFakeFeed().serve(t, nil)
		target, c := redistest.Dial(t, addr), redistest.Dial(t, addr)
		resptest.Exchange(t, c, "client tracking on redirect "+clientID(target)+"; get a", "+OK $-1")
		target.Do("subscribe", "__redis__:invalidate")
		c.Close()
		resptest.ExpectPushes(t, target, "*3 message __redis__:invalidate $-1")
	})
}

func TestClientReplyOffDoesNotSilenceInvalidations(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := newFakeFeed()
		_, addr := f.serve(t, nil)
		c := dialTracking(t, addr)
		resptest.Exchange(t, c, "get a", "_")
		c.Send("client reply off\nset a 1\n")
		resptest.ExpectPushes(t, c, invalidation("a"))
		resptest.Exchange(t, c, "client reply on", "+OK")
	})
}
