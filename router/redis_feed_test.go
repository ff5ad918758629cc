package router_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// openEditable starts a router that serves CONFIG SET.
func openEditable(t *testing.T, shards int) *livetest.Fixture {
	h := &livetest.Fixture{Cluster: routertest.New(t, 3, shards)}
	h.Serve(t, router.Config{Placement: &livetest.EditablePolicy{Placement: routertest.Placement{Cluster: h.Cluster}}, DefaultTimeout: time.Minute})
	waittest.UntilNil(t, "the router is ready", h.Router.Ready)
	return h
}

// twoRedisRouters returns the Redis addresses of two routers of one cluster.
func twoRedisRouters(t *testing.T) (first, second string) {
	a := openEditable(t, 4)
	b := &livetest.Fixture{Cluster: a.Cluster}
	b.Serve(t, router.Config{Placement: routertest.Placement{Cluster: a.Cluster}, DefaultTimeout: time.Minute})
	waittest.Until(t, "the second router is ready", func() bool { return b.Router.Ready() == nil })
	return a.Router.RedisAddr(), b.Router.RedisAddr()
}

type chooser struct{ *rand.Rand }

func (c chooser) pick(from ...string) string { return from[c.IntN(len(from))] }

// All keys have one tag, so their changes arrive in order with those of syncKey.
const syncKey = "{t}sync"

func (c chooser) key() string { return c.pick("{t}a1", "{t}a2", "{t}b", "{t}c") }

func (c chooser) write() string {
	return strings.ReplaceAll(c.pick(
		"set K 1", "set K x ex 1000", "set K 2 keepttl", "set K 3 nx", "set K 4 xx get", "setex K 1000 5", "setnx K 6", "getset K 7",
		"del K", "unlink K", "getdel K", "incr K", "decrby K 2", "incrbyfloat K 0.5", "append K 1", "setrange K 1 2", `setrange K 1 ""`, "setbit K 7 1",
		"expire K 1000", "expire K 1000 nx", "expire K -1", "persist K", "getex K", "getex K px 1000000", "getex K persist", "mset K 8", "msetnx K 9",
		"eval redis.call([[set]],KEYS[1],[[s]]) 1 K",
	), " K", " "+c.key())
}

func (c chooser) writes() string {
	plain := c.write()
	if second := c.write(); c.IntN(4) == 0 && !strings.Contains(plain+second, "eval") && !strings.Contains(plain+second, "msetnx") {
		return "multi\n" + plain + "\n" + second + "\nexec" // not as a job, which writes each key once
	}
	return plain
}

// reads leaves out the keys that a script has not declared, which Redis 7.0 does not track.
func (c chooser) reads() string {
	read := func() string {
		return c.pick("get", "strlen", "exists", "type", "touch", "getex", "mget "+c.key(), "eval return(redis.call([[get]],KEYS[1])) 1") + " " + c.key()
	}
	caching := c.pick("", "client caching yes\n", "client caching no\n")
	return c.pick(caching+read(), caching+"client getname\n"+read()+"\n"+read(), caching+"multi\n"+read()+"\n"+read()+"\nexec",
		"multi\n"+read()+"\n"+caching+read()+"\nexec", caching+"nothing\n"+read())
}

// converse sends commands, and returns all that arrives up to the reply to a PING after theirs.
func converse(c *redistest.Conn, commands string) (answers []string) {
	c.Send(commands + "\n")
	for range 2 { // pushes may follow the replies of their pipeline
		for r := c.Do("ping", "end"); !strings.HasSuffix(r, "\r\nend\r\n"); r = c.Answer() {
			answers = append(answers, r)
		}
	}
	return answers
}

func TestKeyspaceEventsMatchRedis(t *testing.T) {
	redis := redistest.Redis70(t)
	first, second := twoRedisRouters(t)
	type server struct{ admin, listener, writer *redistest.Conn }
	var servers []server
	for _, addrs := range [][2]string{{redis, redis}, {first, second}} {
		s := server{redistest.Dial(t, addrs[0]), redistest.Dial(t, addrs[0]), redistest.Dial(t, addrs[1])}
		converse(s.listener, "psubscribe __key*__:*\nsubscribe __keyevent@0__:del __keyspace@0__:{t}b")
		servers = append(servers, s)
	}
	random := chooser{rand.New(rand.NewPCG(1, 0))}
	for _, classes := range []string{"KEA", "Kg", "E$g", "KEgx", "g$lshzxetdKE"} {
		for range 60 {
			commands := random.writes()
			var got [2][]string
			for i, s := range servers {
				s.admin.Do("config", "set", "notify-keyspace-events", classes)
				got[i] = converse(s.writer, commands)
				converse(s.writer, "set "+syncKey+" 1\nexpire "+syncKey+" 1000")
				// The last event of syncKey, on the channel that comes last.
				for last := ""; !strings.Contains(last, syncKey) || !strings.Contains(last, "expire") ||
					(strings.Contains(classes, "E") && !strings.Contains(last, "keyevent")); {
					last = s.listener.Answer()
					got[i] = append(got[i], last)
				}
			}
			if !slices.Equal(got[0], got[1]) {
				t.Fatalf("with %s after %q: got\n%q, want\n%q", classes, commands, got[1], got[0])
			}
		}
	}
}

var bulkKey = regexp.MustCompile(`\{t\}\w+`)

// splitInvalidations returns the replies, and then the set of invalidated keys. Redis groups the
// keys of prefixes by its event loop.
func splitInvalidations(answers []string) (all []string) {
	keys := map[string]bool{}
	for _, a := range answers {
		form, _, isInvalidation := strings.Cut(a, "invalidate\r\n")
		if !isInvalidation {
			all = append(all, a)
			continue
		}
		for _, key := range bulkKey.FindAllString(a, -1) {
			keys[form+key] = true
		}
	}
	return append(all, slices.Sorted(maps.Keys(keys))...)
}

func TestInvalidationsMatchRedis(t *testing.T) {
	slowtest.Skip(t)
	redis := redistest.Redis70(t)
	first, second := twoRedisRouters(t)
	type server struct{ cache, target, sync, writer *redistest.Conn }
	random := chooser{rand.New(rand.NewPCG(1, 0))}
	for _, options := range []string{"", "optin", "optout", "bcast", "bcast prefix {t}a prefix {t}c", "redirect", "bcast prefix {t}a redirect"} {
		var servers []server
		for _, addrs := range [][2]string{{redis, redis}, {first, second}} {
			s := server{redistest.Dial(t, addrs[0]), redistest.Dial(t, addrs[0]), redistest.Dial(t, addrs[0]), redistest.Dial(t, addrs[1])}
			converse(s.sync, "hello 3\nclient tracking on bcast prefix "+syncKey)
			if strings.HasSuffix(options, "redirect") {
				converse(s.cache, "client tracking on "+options+" "+strings.Trim(s.target.Do("client", "id"), ":\r\n"))
				s.target.Do("subscribe", "__redis__:invalidate")
			} else {
				converse(s.cache, "hello 3\nclient tracking on "+options)
			}
			servers = append(servers, s)
		}
		for range 100 {
			reads, own := random.IntN(2) == 0, random.IntN(3) == 0
			commands := random.writes()
			if reads {
				commands = random.reads()
			}
			// The response to these does not tell whether they have changed the key, so they may invalidate it.
			own = own && !strings.Contains(commands, "setbit") && !strings.Contains(commands, `""`)
			var got [2][]string
			for i, s := range servers {
				if reads || own {
					got[i] = converse(s.cache, commands)
				} else {
					got[i] = converse(s.writer, commands)
				}
				s.writer.Do("incr", syncKey)
				s.sync.Answer()
				got[i] = splitInvalidations(slices.Concat(got[i], converse(s.cache, ""), converse(s.target, "")))
			}
			if !slices.Equal(got[0], got[1]) {
				t.Fatalf("with %q after %q (own: %v): got\n%q, want\n%q", options, commands, own, got[1], got[0])
			}
		}
	}
}

func TestTheSettingOfEventsMatchesRedis(t *testing.T) {
	slowtest.Skip(t)
	redis := redistest.Dial(t, redistest.Redis70(t))
	random := chooser{rand.New(rand.NewPCG(1, 0))}
	for range 30 { // A router allows only ten changes at once.
		t.Run("", func(t *testing.T) {
			redis.Do("config", "set", "notify-keyspace-events", "")
			ours := redistest.Dial(t, openEditable(t, 1).Router.RedisAddr())
			for range 10 {
				classes := `""`
				for range random.IntN(3) {
					classes = strings.Trim(classes, `"`) + random.pick("A", "K", "E", "g", "$", "x", "e", "n", "m", "lshztd", "q")
				}
				commands := "config set notify-keyspace-events " + classes + random.pick("", "", " x", " x y", " notify-keyspace-events A") +
					"\nconfig get notify-keyspace-events"
				if got, want := converse(ours, commands), converse(redis, commands); !slices.Equal(got, want) {
					t.Fatalf("after %q: got\n%q, want\n%q", commands, got, want)
				}
			}
		})
	}
}

func TestTrackingOptionsMatchRedis(t *testing.T) {
	slowtest.Skip(t)
	conns := []*redistest.Conn{redistest.Dial(t, redistest.Redis70(t)), redistest.Dial(t, livetest.Open(t, 1, router.Config{}).Router.RedisAddr())}
	random := chooser{rand.New(rand.NewPCG(1, 0))}
	flags := regexp.MustCompile(` flags=\w+| redir=-?\d+`)
	for range 1500 {
		options := ""
		for range random.IntN(3) {
			options += " " + random.pick("bcast", "BCAST", "optin", "optout", "noloop", "prefix a", "bcast prefix ab", "bcast prefix b", "prefix",
				"redirect SELF", "redirect 999999", "redirect x", "x")
		}
		commands := random.pick("client tracking on"+options, "client tracking "+random.pick("on", "off", "x")+options,
			"client caching "+random.pick("yes", "no", "x"), random.pick("hello 2", "hello 3", "reset", "client tracking"),
		) + "\nclient trackinginfo\nclient getredir"
		var got [2]string
		for i, c := range conns {
			id := strings.Trim(c.Do("client", "id"), ":\r\n")
			answers := converse(c, strings.ReplaceAll(commands, "SELF", id))
			answers = slices.DeleteFunc(answers, func(a string) bool { return strings.Contains(a, "standalone") }) // of HELLO
			answers = append(answers, flags.FindAllString(c.Do("client", "info"), -1)...)
			got[i] = strings.NewReplacer(":"+id+"\r\n", ":SELF\r\n", "redir="+id, "redir=SELF").Replace(strings.Join(answers, ""))
		}
		if got[0] != got[1] {
			t.Fatalf("after %q: got\n%q, want\n%q", commands, got[1], got[0])
		}
	}
}

// cachingClient keeps every reply until it is invalidated. Like rueidis, it ignores an
// invalidation for a key whose read is not answered yet.
type cachingClient struct {
	*redistest.Conn
	cache map[string]string
}

func (c *cachingClient) reply() string {
	for {
		answer := c.Answer()
		if answer[0] != '>' {
			return answer
		}
		if strings.HasSuffix(answer, "_\r\n") {
			clear(c.cache)
		}
		for _, word := range strings.Fields(answer) {
			delete(c.cache, word)
		}
	}
}

// fill reads the keys that are not cached, in one pipeline.
func (c *cachingClient) fill(keys []string, read string) {
	missing := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return c.cache[key] != "" })
	for _, key := range missing {
		c.Send(read + " " + key + "\n")
	}
	c.Send("ping\n")
	for _, key := range missing {
		c.cache[key] = c.reply()
	}
	c.reply()
}

func TestNoCacheStaysStaleUnderWritesOfAnotherRouter(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		first, second := twoRedisRouters(t)
		var keys []string
		for i := range 8 {
			keys = append(keys, fmt.Sprint("key", i))
		}
		writer := redistest.Dial(t, second)
		for _, test := range []struct{ options, read string }{{"", "get"}, {"bcast", "get"}, {"", "eval return(redis.call([[get]],ARGV[1])) 0"}} {
			c := &cachingClient{redistest.Dial(t, first), map[string]string{}}
			converse(c.Conn, "hello 3\nclient tracking on "+test.options)
			for range 40 {
				var writing sync.WaitGroup
				writing.Go(func() {
					for _, key := range keys {
						writer.Send("incr " + key + "\nincr " + key + "\n")
					}
				})
				c.fill(keys, test.read)
				c.fill(keys, test.read)
				writing.Wait()
				for range 2 * len(keys) {
					writer.Answer()
				}
				want := writer.Do("get", keys[0])
				waittest.Until(t, "the cache has the last writes", func() bool {
					c.fill(keys, test.read)
					return !slices.ContainsFunc(keys, func(key string) bool { return c.cache[key] != want })
				})
			}
		}
	})
}
