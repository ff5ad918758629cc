package resp_test

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/keycount"
)

var times = regexp.MustCompile(`usec=\d+,usec_per_call=[\d.]+,`)

// infoRows returns the rows of one section, without times.
func infoRows(c *redistest.Conn, section string) []string {
	return strings.Fields(times.ReplaceAllString(c.Do("info", section), ""))[3:]
}

func expectRows(t *testing.T, c *redistest.Conn, section string, want ...string) {
	t.Helper()
	if got := infoRows(c, section); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("INFO %s has %q, want %q", section, got, want)
	}
}

func TestStatisticsCountTheCommandsOfTheirNamespace(t *testing.T) {
	s := serveTenants(t, true)
	shop, clerk, wiki := s.dial("shop"), s.dial("clerk"), s.dial("wiki")
	resptest.Run(wiki, "set secret 1; lpush secret 1")
	resptest.Run(shop, "set k v; get k; get k; incr k; nonsense; lpop k; scan x; blpop k 1")
	shop.Do("eval", `return {err = "a:b c"}`, "0")
	resptest.Run(clerk, "ping; acl list")

	expectRows(t, shop, "errorstats", "errorstat_ERR:count=4", "errorstat_NOPERM:count=1", "errorstat_WRONGTYPE:count=2")
	got := strings.Join(infoRows(shop, "commandstats"), " ")
	for name, counts := range map[string][3]int{
		"set": {1, 0, 0}, "get": {2, 0, 0}, "incr": {1, 0, 1}, "scan": {1, 0, 1}, "blpop": {1, 0, 1}, "eval": {1, 0, 1}, "acl|list": {0, 1, 0},
	} {
		if want := fmt.Sprintf("cmdstat_%s:calls=%d,rejected_calls=%d,failed_calls=%d", name, counts[0], counts[1], counts[2]); !strings.Contains(got, want) {
			t.Errorf("no %s in %s", want, got)
		}
	}
	if strings.Contains(got, "lpush") || strings.Contains(shop.Do("info"), "cmdstat") {
		t.Errorf("another namespace counts, or a plain INFO has the commands: %s", got)
	}
	if got := s.dial("root").Do("info", "all"); !strings.Contains(got, "cmdstat_set:calls=2,") {
		t.Errorf("the administrator sees %s", got)
	}
}

func TestInfoCountsHitsAndMissesAsRedisDoes(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := serveTenants(t, true)
		shop, wiki := s.dial("shop"), s.dial("wiki")
		resptest.Run(wiki, "get other")
		resptest.Run(shop, "set k v; hset h f v; incr n; watch k; unwatch")
		resptest.Run(shop, "get k; hget h absent; mget k absent; exists absent; smembers absent; multi; get k; get absent; set k w; exec")
		shop.Do("eval", `redis.call("get", "k"); redis.call("hget", "h", "f"); return redis.call("get", "absent")`, "0")
		got := shop.Do("info")
		for _, row := range []string{"keyspace_hits:6", "keyspace_misses:5", "total_connections_received:1", "maxmemory_human:0B", "maxmemory_policy:noeviction"} {
			if !strings.Contains(got, row+"\r") {
				t.Errorf("no %s in %s", row, got)
			}
		}
		waittest.Until(t, "a second with commands has ended", func() bool {
			return !strings.Contains(shop.Do("info", "stats"), "instantaneous_ops_per_sec:0\r")
		})
	})
}

func TestScriptsCannotMakeUpManyErrorCodes(t *testing.T) {
	c := serveTenants(t, true).dial("shop")
	for i := range 200 {
		c.Do("eval", `return {err = ARGV[1]}`, "0", fmt.Sprint("E", i))
	}
	if rows := infoRows(c, "errorstats"); len(rows) != 129 || rows[128] != "errorstat_ERR:count=72" {
		t.Errorf("%d rows: %q", len(rows), rows)
	}
}

func TestInfoKeyspaceShowsWhatTheUserMayRead(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := &tenants{fakeFeed: newFakeFeed(), t: t, guard: guard.Open()}
		s.guard.Enforce(resptest.NamespacePolicy(true))
		s.server, s.addr = s.serve(t, func(c *resp.Config) {
			c.Guard = s.guard
			c.Size = func(_ context.Context, n guard.Namespace) (size keycount.Size) {
				size.Databases[n.ID] = keycount.Amount{Keys: 5, Expiring: 2, AverageTTL: time.Second}
				return size
			}
		})
		expectRows(t, s.dial("root"), "keyspace", "db0:keys=5,expires=2,avg_ttl=1000")
		expectRows(t, s.dial("shop"), "keyspace", "db1:keys=5,expires=2,avg_ttl=1000")
		expectRows(t, s.dial("clerk"), "keyspace")
	})
}

func TestLatencyShowsTheSlowCommandsOfItsNamespace(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := serveTenantsWithHold(t, func(_ *resptest.Store, carryOut func()) bool {
			time.AfterFunc(time.Second, carryOut)
			return true
		})
		shop := s.dial("shop")
		resptest.Exchange(t, shop, evalIncr+"k", ":1")
		if got := shop.Do("latency", "latest"); !strings.Contains(got, "command") {
			t.Fatalf("after a slow script: %q", got)
		}
		resptest.Exchange(t, s.dial("wiki"), "latency latest; latency reset", "*0 :0")
		resptest.Exchange(t, shop, "latency reset other; latency reset; latency latest", ":0 :1 *0")
	})
}

var monitorHead = regexp.MustCompile(`^\+\d+\.\d{6} \[(\d+) 127\.0\.0\.1:\d+\] `)

// monitored returns the lines before a SET of own:end, with the database in place of their head.
func monitored(c *redistest.Conn) (lines []string) {
	for line := c.Answer(); !strings.Contains(line, "own:end"); line = c.Answer() {
		lines = append(lines, strings.TrimSpace(monitorHead.ReplaceAllString(line, "$1 ")))
	}
	return lines
}

func TestMonitorShowsWhatTheUserMayReadAndNoPasswords(t *testing.T) {
	s := serveTenants(t, true)
	shop, wiki, root := s.dial("shop"), s.dial("wiki"), s.dial("root")
	all, own, ofRoot := s.dial("shop"), s.dial("clerk"), s.dial("root")
	for _, c := range []*redistest.Conn{all, own, ofRoot} {
		resptest.Exchange(t, c, "monitor", "+OK")
	}
	resptest.Run(wiki, "set own:secret 1; publish own:secret 1")
	resptest.Run(shop, "auth shop pw; hello 2 auth shop pw; config get save; select 3; mset own:a 1 b 2; publish news 1; publish own:news 1")
	shop.Do("set", "own:k", "\"\\\r\n\x1b\xff"+strings.Repeat("x", 300))
	resptest.Run(shop, "set own:end 1")
	resptest.Run(root, "multi; acl setuser ann >pw2; discard; set own:end 1")

	long := `3 "set" "own:k" "\"\\\r\n\x1b\xff` + strings.Repeat("x", 250) + `... (50 more bytes)"`
	for c, want := range map[*redistest.Conn][]string{
		all: {
			`0 "auth" "(redacted)" "(redacted)"`, `0 "hello"` + strings.Repeat(` "(redacted)"`, 4), `0 "select" "3"`,
			`3 "mset" "own:a" "1" "b" "2"`, `3 "publish" "news" "1"`, `3 "publish" "own:news" "1"`, long,
		},
		own:    {`3 "publish" "own:news" "1"`, long},
		ofRoot: {`0 "multi"`, `0 "discard"`},
	} {
		if got := monitored(c); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}

	policy := resptest.NamespacePolicy(true)
	policy.Users = policy.Users[:3]
	s.guard.Enforce(policy)
	resptest.Run(shop, "set own:k 1")
	if line, err := own.Read(); err == nil {
		t.Errorf("a removed user got %q", line)
	}
}

func TestASlowMonitorSkipsCommandsAndDelaysNoClient(t *testing.T) {
	slowtest.Skip(t)
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := serveTenants(t, true)
		slow, c := s.dial("shop"), s.dial("shop")
		resptest.Exchange(t, slow, "monitor", "+OK")
		exists := append([]string{"exists"}, strings.Fields(strings.Repeat(strings.Repeat("\xff", 250)+" ", 30))...)
		for range 600 { // 18 MB of lines, more than sockets hold
			c.Do(exists...)
		}
		c.Do("set", "own:end", "1")
		for line := ""; !strings.Contains(line, "(skipped "); line = slow.Answer() {
			if strings.Contains(line, "own:end") {
				t.Fatal("no command was skipped")
			}
		}

		for range 15 {
			resptest.Exchange(t, s.dial("shop"), "monitor", "+OK")
		}
		resptest.Exchange(t, c, "monitor", "-ERR")
		slow.Close()
		waittest.Until(t, "a monitor's place is free", func() bool { return c.Do("monitor") == "+OK\r\n" })
	})
}

func TestMonitorAndStatisticsShowTheCallsOfTheLastRunOfAScript(t *testing.T) {
	var defeated atomic.Bool
	s := serveTenantsWithHold(t, func(s *resptest.Store, _ func()) bool {
		if !defeated.Swap(true) {
			s.Data.Put("{__ns:shop__}0:k", "text")
		}
		return false
	})
	shop, all, own := s.dial("shop"), s.dial("shop"), s.dial("clerk")
	resptest.Exchange(t, all, "monitor", "+OK")
	resptest.Exchange(t, own, "monitor", "+OK")
	shop.Do("eval", "redis.call('get','k') redis.pcall('incr','k') redis.call('select',2) redis.call('lpush','own:l',1)", "1", "k")
	resptest.Run(shop, "set own:end 1")

	calls := []string{`[0 lua] "get" "k"`, `[0 lua] "incr" "k"`, `[0 lua] "select" "2"`, `[2 lua] "lpush" "own:l" "1"`}
	for got, want := range map[*[]string][]string{new(monitored(all)[1:]): calls, new(monitored(own)): calls[3:]} {
		if !slices.EqualFunc(*got, want, strings.HasSuffix) || !defeated.Load() {
			t.Errorf("got %q, want %q; the script has run again: %v", *got, want, defeated.Load())
		}
	}
	s.dial("clerk").Do("eval", "redis.pcall('get','k')", "0")
	rows := infoRows(shop, "commandstats")
	for _, want := range []string{"cmdstat_get:calls=1,rejected_calls=1,failed_calls=0", "cmdstat_incr:calls=1,rejected_calls=0,failed_calls=1"} {
		if !slices.Contains(rows, want) {
			t.Errorf("no %s in %s", want, rows)
		}
	}
}

func TestMonitorShowsTheCommandsOfATransactionOnlyIfTheyRun(t *testing.T) {
	s := serveTenants(t, true)
	monitor := s.dial("shop")
	resptest.Exchange(t, monitor, "monitor", "+OK")
	const get, discarded = "eval redis.call('get','a') 0", "eval redis.call('incr','n')redis.call('incr','') 0"
	for sent, want := range map[string]string{
		"multi; set never 1; discard":                                       "0 multi; 0 discard",
		"multi; set never 1; nonsense; exec":                                "0 multi; 0 exec",
		"multi; set never 1; set " + strings.Repeat("k", 5000) + " v; exec": "0 multi; 0 exec",
		"watch a; incr a; multi; set never 1; exec":                         "0 watch a; 0 incr a; 0 multi; 0 exec",
		"watch a; incr a; multi; " + get + "; exec":                         "0 watch a; 0 incr a; 0 multi; 0 exec",
		"select 2; multi; select 3; get a; exec; get b":                     "0 select 2; 2 multi; 2 select 3; 3 get a; 3 exec; 3 get b",
		"multi; select 3; " + get + "; get b; exec; ping":                   "0 multi; 0 select 3; 3 " + get + "; 3 lua get a; 3 get b; 3 exec; 3 ping",
		"multi; " + discarded + "; exec":                                    "0 multi; 0 exec",
	} {
		s.dial("shop").Send(resptest.Commands(sent + "; get own:end"))
		lines := strings.Join(monitored(monitor), "; ")
		if got := regexp.MustCompile(`\+[\d.]+ \[|[]"]`).ReplaceAllString(lines, ""); got != want {
			t.Errorf("%s:\n got %s\nwant %s", sent, got, want)
		}
	}
}

func TestAWriteThatReturnsAValueIsAHitOrAMiss(t *testing.T) {
	for _, place := range []func(*resp.Config){nil, resptest.InShop} {
		c := resptest.Dial(t, resptest.NewStore(), place)
		resptest.Exchange(t, c, "set k v; getex k ex 100; expire k 200; getex k; getex absent persist; setnx k w", "+OK v :1 v $-1 :0")
		resptest.Run(c, "multi; getex k ex 100; getdel absent; set k w; exec; "+resptest.CallArgs+"getex k persist")
		if got := c.Do("info", "stats"); !strings.Contains(got, "keyspace_hits:4\r") || !strings.Contains(got, "keyspace_misses:2\r") {
			t.Error(got)
		}
	}
}

func TestInfoShowsMemoryAsAShareOfItsPeak(t *testing.T) {
	got := serveTenants(t, true).dial("root").Do("info", "memory")
	if !strings.Contains(got, "used_memory_peak_perc:100.00%\r") {
		t.Errorf("the first sample is not the peak: %s", got)
	}
}
