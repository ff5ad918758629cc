package commands_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// The tests of this file cover what cannot be compared with Redis 7.0.

// expectEverywhere runs lines of "command => brief reply" alone, in transactions and in scripts, in the root
// and in a namespace.
func expectEverywhere(t *testing.T, lines string) {
	t.Helper()
	for form, before := range map[string]string{"%s": "", "multi; %s; exec": "+OK +QUEUED *1 ", resptest.CallArgs + "%s": ""} {
		for _, place := range []func(*resp.Config){nil, resptest.InShop} {
			c := resptest.Dial(t, resptest.NewStore(), place)
			resptest.Exchange(t, c, "select 3", "+OK")
			for line := range strings.Lines(lines) {
				command, want, _ := strings.Cut(strings.TrimSpace(line), " => ")
				resptest.Exchange(t, c, fmt.Sprintf(form, command), before+want)
			}
		}
	}
}

func TestMSETEXWritesAllKeysOrNone(t *testing.T) {
	expectEverywhere(t, `msetex 3 a 0 b 2 a 1 nx exat 9000000000 => :1
		msetex 2 c 3 a 9 nx => :0
		msetex 2 a 9 c 3 xx => :0
		mget a b c => *3 1 2 $-1
		rpush c x => :1
		msetex 2 b 4 c 5 xx keepttl => :1
		expiretime b => :9000000000
		msetex 1 b 6 => :1
		expiretime b => :-1
		msetex 1 a 7 pxat 1 => :1
		msetex 0 a 1 => -ERR
		msetex 2 a 1 b => -ERR
		msetex 1 a 1 get => -ERR
		msetex 1 a 1 ex 0 => -ERR
		mget a b c => *3 $-1 6 5`)
}

func TestAnInvalidKeyAmongSeveralDiscardsTheScript(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	for _, call := range []string{"'msetex',2", "'msetnx'"} {
		resptest.Exchange(t, c, "eval redis.call('set','first',1)redis.call("+call+",'a',1,'',2) 0; exists first a", "-ERR :0")
	}
}

func TestOBJECTDescribesKeysThatExist(t *testing.T) {
	expectEverywhere(t, `object encoding k => $-1
		object freq k => $-1
		zadd k 1 a => :1
		object encoding k => skiplist
		set k v => +OK
		object encoding k => raw
		object refcount k => :1
		object idletime k => :0
		object freq k => -ERR`)
}

func TestOptionsOfHashCommandsMayFollowTheFields(t *testing.T) {
	expectEverywhere(t, `hsetex h fnx fields 2 ex 1 nx 2 exat 9000000000 => :1
		hgetex h fields 1 nx persist => *1 2
		hexpireat h 8000000000 fields 2 ex nx nx => *2 :0 :1
		hsetex h ex 5 fields 1 ex 1 keepttl => -ERR
		hexpire h 5 fields 1 ex persist => -ERR
		hexpiretime h fields 2 ex nx => *2 :9000000000 :8000000000`)
}

func TestOnlyHSCANTakesNOVALUES(t *testing.T) {
	expectEverywhere(t, `hset h a 1 novalues 2 => :2
		hscan h 0 NOVALUES count 5 => *2 0 *2 a novalues
		hscan h 0 match novalues => *2 0 *2 novalues 2
		zadd z 1 a => :1
		zscan z 0 novalues => -ERR
		scan 0 novalues => -ERR`)
}

func TestXREADWithPlusReturnsTheLastEntry(t *testing.T) {
	expectEverywhere(t, `xadd s 1 f a => 1-0
		xadd s 2 f b => 2-0
		xread count 5 streams s + => *1 *2 s *1 *2 2-0 *2 f b
		xdel s 2 => :1
		xread streams missing s + + => *1 *2 s *1 *2 1-0 *2 f a
		xgroup create s g 0 => +OK
		xreadgroup group g c streams s + => -ERR`)
}

func TestXREADWithPlusWaitsForAllNewEntriesOfAnEmptyStream(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	reader, writer := redistest.Dial(t, addr), redistest.Dial(t, addr)
	reader.Send(resptest.Commands("xread block 0 streams s +"))
	waittest.Until(t, "the reader is blocked", func() bool { return strings.Contains(writer.Do("info", "clients"), "blocked_clients:1") })
	resptest.Run(writer, "multi; xadd s 1 f a; xadd s 2 f b; exec")
	resptest.ExpectPushes(t, reader, "*1 *2 s *2 *2 1-0 *2 f a *2 2-0 *2 f b")
}

func TestCursorsSurviveTheNumbersOfLua(t *testing.T) {
	const countAll = `local at, found = #ARGV - 2, 0
		repeat
			local step = redis.call(unpack(ARGV))
			ARGV[at], found = tostring(tonumber(step[1])), found + #step[2]
		until ARGV[at] == '0'
		return found`
	c, words := resptest.Dial(t, resptest.NewStore(), nil), resptest.Numbered("", 400)
	resptest.Run(c, "mset "+words+"; hset h "+words+"; sadd s "+words+"; zadd z "+words)
	for scan, want := range map[string]string{"scan": ":203", "hscan h": ":400", "sscan s": ":400", "zscan z": ":400"} {
		if got := c.Do(append([]string{"eval", countAll, "0"}, strings.Fields(scan+" 0 count 7")...)...); resptest.Brief(got) != want {
			t.Errorf("%s has found %q, want %s", scan, got, want)
		}
	}
}

func TestScriptsHaveTheClockOfRedis74(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	got := c.Do("eval", "local began = os.clock() repeat until os.clock() > began return {redis.REDIS_VERSION, type(os.exit), (pcall(rawset, os, 'x', 1))}", "0")
	if resptest.Brief(got) != "*3 7.4.0 nil $-1" {
		t.Errorf("%q", got)
	}
}

func TestRandomRecentCommandsMatchRedis(t *testing.T) {
	theirs := redistest.Dial(t, redistest.Redis(t))
	if theirs.Do("msetex", "0", "k", "v") != "-ERR invalid numkeys value\r\n" {
		t.Skip(redistest.NeedsNewer)
	}
	ours, keys := resptest.Dial(t, resptest.NewStore(), nil), []string{"k1", "k2", "{t}1", "{t}2"}
	draw := formsOf(`msetex 1 K N; msetex 2 K N K N OPTION; msetex N K N K N OPTION...; pexpiretime K; del K K
		xadd K N f v; xdel K N; xread streams K +; xread count N streams K K + 0
		hsetex h fields 1 N v exat 9000000000; hgetex h fields 1 N persist; hexpireat h 8000000000 fields 1 N nx; hscan h 0 novalues match N`,
		map[string][]string{
			"K": keys, "N": {"1", "2", "2", "3"}, "OPTION": {"nx", "XX", "keepttl", "ex 1000", "px 0", "exat 9000000000", "get"},
		})
	for seed := range uint64(4) {
		redistest.Run(t, theirs, ours, redistest.ThreeWays(seed, 400, keys, draw))
	}
}
