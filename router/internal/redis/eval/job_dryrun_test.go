package eval_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// pipeListener accepts the connections that are sent to it.
type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	if c, ok := <-l; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (pipeListener) Close() error { return nil }

func (pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

// distant is a client in virtual time, whose store takes a fixed time for each request.
type distant struct {
	*redistest.Conn
	store *resptest.Store
	delay time.Duration
}

func dialDistant(t *testing.T, delay time.Duration, change func(*resp.Config)) distant {
	d := distant{store: resptest.NewStore(), delay: delay}
	config := resp.Config{Store: d.store, MaxHeldBytes: 256 << 20}
	d.store.Hold = func(_ *kvpb.Request, carryOut func()) bool {
		time.AfterFunc(delay, carryOut)
		return true
	}
	change(&config)
	s, err := resp.New(config)
	if err != nil {
		t.Fatal(err)
	}
	near, far := net.Pipe()
	l := make(pipeListener, 1)
	l <- far
	go func() { _ = s.Serve(context.Background(), l) }()
	t.Cleanup(func() {
		close(l)
		s.Stop(context.Background())
		time.Sleep(time.Minute) // on the fake clock, until the idle goroutines end
	})
	d.Conn = redistest.Over(t, near)
	return d
}

// eval runs a script whose ARGV[1] is the prefix of its keys, and counts its round trips.
func (d distant) eval(source, prefix string) (reply string, roundTrips int) {
	began := time.Now()
	reply = d.Do("eval", "local p = ARGV[1] "+source, "1", prefix+"all", prefix)
	return strings.TrimSpace(reply), int(time.Since(began) / d.delay)
}

// withoutCache keeps a router from remembering what a test's first script has written.
func (d distant) withoutCache(t *testing.T, change func(*resp.Config)) distant {
	other := dialDistant(t, d.delay, change)
	other.store.Data = d.store.Data
	return other
}

func inRoot(*resp.Config) {}

func inWiki(c *resp.Config) {
	c.Guard, c.Namespace = resptest.GuardWithNamespaces(), resptest.Wiki.Name
}

func TestRoundTripsFollowTheDepthOfAScriptsReadsInEveryLayout(t *testing.T) {
	const each = "local n = 0 for _, id in ipairs(redis.call('smembers', KEYS[1])) do %s end return n"
	const fill = `for id = 1, 1100 do
		redis.call('sadd', KEYS[1], id)
		redis.call('set', p..'count:'..id, 2)
		redis.call('hset', p..'job:'..id, 'data', cjson.encode({size = 3}), 'next', 'count:'..id)
	end`
	loops := []struct {
		name, body, want string
		roundTrips       int
	}{
		{"numbers", "n = n + redis.call('get', p..'count:'..id)", ":2200", 25},
		{"JSON and numbers", "n = n + cjson.decode(redis.call('hget', p..'job:'..id, 'data')).size + redis.call('get', p..'count:'..id)", ":5500", 25},
		{"keys from values", "n = n + redis.call('get', p..redis.call('hget', p..'job:'..id, 'next'))", ":2200", 45},
		{"retention", `redis.call('hmget', p..'job:'..id, 'parent')
			n = n + redis.call('del', p..'job:'..id, p..'job:'..id..':logs', p..'job:'..id..':failed')`, ":1100", 25},
		{"clean", "n = n + redis.call('unlink', p..'count:'..id) redis.call('srem', KEYS[1], id)", ":1100", 25},
	}
	for name, layout := range map[string]struct {
		config func(*resp.Config)
		prefix string
	}{"one shard": {resptest.InShop, "q:"}, "tag": {inWiki, "q:{t}:"}, "spread": {inWiki, "q:"}, "root": {inRoot, "q:"}, "tag in the root": {inRoot, "{t}"}} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			first := dialDistant(t, time.Millisecond, layout.config)
			first.eval(fill, layout.prefix)
			for _, loop := range loops {
				got, roundTrips := first.withoutCache(t, layout.config).eval(fmt.Sprintf(each, loop.body), layout.prefix)
				if got != loop.want || roundTrips > loop.roundTrips {
					t.Errorf("%s, %s: %s after %d round trips", name, loop.name, got, roundTrips)
				}
			}
		})
	}
}

func TestDryRunsFindManyKeysOfAnyKind(t *testing.T) {
	for _, scene := range []struct {
		name, fill, loop, want string
		roundTrips             int
	}{
		{"many", "", "for i = 1, 16000 do n = n + redis.call('unlink', p..i) end", ":0", 40},
		{"in one command", "", "local keys = {} for i = 1, 7000 do keys[i] = p..i end n = redis.call('exists', unpack(keys))", ":0", 12},
		{
			"large hashes", "for i = 1, 200 do for f = 1, 30 do redis.call('hset', p..i, 'f'..f, ('v'):rep(200)) end end",
			"for i = 1, 200 do n = n + #redis.call('hget', p..i, 'f7') end", ":40000", 55,
		},
		{
			"a loop that guesses make endless", "for i = 1, 300 do redis.call('set', p..i, 1) end",
			"while redis.call('exists', p..n + 1) == 1 do n = n + 1 end", ":300", 25,
		},
		{
			"a chain, which only pages shorten", "for i = 0, 299 do redis.call('set', p..i, i + 1) end",
			"while redis.call('get', p..n) do n = redis.call('get', p..n) + 0 end", ":300", 45,
		},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			c := dialDistant(t, time.Millisecond, inRoot)
			c.eval(scene.fill, "k")
			got, roundTrips := c.withoutCache(t, inRoot).eval("local n = 0 "+scene.loop+" return n", "k")
			if got != scene.want || roundTrips > scene.roundTrips {
				t.Errorf("%s: %s after %d round trips", scene.name, got, roundTrips)
			}
		})
	}
}

func TestAScriptInATransactionHasDryRuns(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, began := dialDistant(t, time.Millisecond, inRoot), time.Now()
		c.Do("multi")
		c.Do("incr", "n")
		c.Do("eval", "for i = 1, 500 do redis.call('incr', 'k'..i) end return redis.call('incr', 'k500')", "0")
		if got := c.Do("exec"); got != "*2\r\n:1\r\n:2\r\n" || time.Since(began) > 25*c.delay {
			t.Errorf("%q after %v", got, time.Since(began))
		}
	})
}

// misled guesses that each key holds "1", like the first, and then does what the real run never does.
const misled = `for i = 1, 100 do
	if redis.call('get', p..i) ~= tostring(i) then %s end
end return 'done'`

func withNumbers(t *testing.T, change func(*resp.Config)) distant {
	c := dialDistant(t, time.Millisecond, change)
	for i := 1; i <= 100; i++ {
		c.store.Data.Put(fmt.Sprint("k", i), fmt.Sprint(i))
	}
	return c
}

func (d distant) hasRead(key string) bool {
	d.store.Mu.Lock()
	defer d.store.Mu.Unlock()
	return slices.ContainsFunc(d.store.Started, func(r *kvpb.Request) bool { return string(r.GetGet().GetKey()) == key })
}

func TestAWrongGuessLeavesNoTrace(t *testing.T) {
	for _, wrong := range []string{
		"redis.call('set', p..'wrong', 1) redis.call('del', p..1)",
		"redis.log(redis.LOG_WARNING, 'wrong')",
		"redis.call('publish', 'wrong', 1)",
		"redis.call('get', 'secret') redis.pcall('mget', 'secret', 'secret2')",
		"error('wrong')",
		"return 'wrong'",
		"redis.call('keys', '*')",
		"redis.pcall('setrange', p..'wrong', 1e9, 'x')",
		"while true do redis.call('get', p..100) end",
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			var log bytes.Buffer
			c := withNumbers(t, func(c *resp.Config) {
				c.Log = slog.New(slog.NewTextHandler(&log, nil))
				c.Guard = resptest.GuardWith(&pdpb.Grant{Prefix: []byte("k"), Read: true, Write: true})
			})
			got, roundTrips := c.eval(fmt.Sprintf(misled, wrong), "k")
			if keys := c.store.Keys(); got != "$4\r\ndone" || len(keys) != 100 || strings.Contains(log.String(), "wrong") {
				t.Errorf("%s: %q, %d keys, and the log %s", wrong, got, len(keys), &log)
			}
			if c.hasRead("secret") || c.hasRead("secret2") || roundTrips > 105 {
				t.Errorf("%s: a forbidden key was read, or %d round trips are too many", wrong, roundTrips)
			}
		})
	}
}

func TestAWrongGuessIsNeitherChargedNorCompared(t *testing.T) {
	requestsLeft := func(wrong string) (n int) {
		waittest.InVirtualTime(t, func(t *testing.T) {
			c := withNumbers(t, func(c *resp.Config) { c.Guard = resptest.GuardWithQuota(&pdpb.Quota{RequestsPerSecond: 500}) })
			c.store.Data.Put("large", strings.Repeat("x", 4<<20))
			c.eval(fmt.Sprintf(misled, cmp.Or(wrong, "local _")), "k")
			if read := c.hasRead("large"); read != (wrong != "") {
				t.Errorf("%q: the key was read: %v", wrong, read)
			}
			for _, r := range c.store.Started {
				if slices.ContainsFunc(resptest.TxnOf(r).GetCompare(), func(c *kvpb.Compare) bool { return string(c.Key) == "large" }) {
					t.Error("the commit compares a key that only a dry run has used")
				}
			}
			for !strings.HasPrefix(c.Do("get", "k1"), "-") {
				n++
			}
		})
		return n
	}
	if right, wrong := requestsLeft(""), requestsLeft("redis.call('get', 'large') redis.call('get', 'other'..i)"); right != wrong || right == 0 {
		t.Errorf("%d requests are left, and %d after wrong guesses", right, wrong)
	}
}

// impatient gives a job ten seconds.
type impatient struct{ resp.Store }

func (impatient) Timeout() time.Duration { return 10 * time.Second }

func TestWaitingForStoresIsNoRunningTime(t *testing.T) {
	// KEYS rules dry runs out, so each of the first 30 GETs waits.
	const slow = "redis.call('keys', 'none') for i = 1, %d do redis.call('get', p..i) end return 1"
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := dialDistant(t, 400*time.Millisecond, func(c *resp.Config) { c.Store, c.RunTime = impatient{c.Store}, time.Second })
		for keys, want := range map[int]string{10: ":1", 30: "-TRYAGAIN"} {
			if got, _ := c.eval(fmt.Sprintf(slow, keys), "k"); !strings.HasPrefix(got, want) {
				t.Errorf("%d keys: %s", keys, got)
			}
		}
	})
}
