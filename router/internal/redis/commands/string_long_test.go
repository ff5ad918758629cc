package commands_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/shard/collection"
)

// longString returns n bytes that differ from page to page, with a gap of zeros and a zero at the end.
func longString(seed byte, n int) string {
	b := make([]byte, n)
	for i := range n - 1 {
		b[i] = seed + byte(i%251)
	}
	clear(b[5000:9000])
	return string(b)
}

// longWords are the words that stand for large values in the commands of this file.
var longWords = map[string]func() string{
	"LONG":  func() string { return longString(1, 4<<20+1) },
	"OTHER": func() string { return longString(2, 4<<20+1) },
	"NINE":  func() string { return longString(3, 9<<20) },
	"FULL":  func() string { return longString(4, 4<<20-2) },
}

func withLongWords(command string) []string {
	args := strings.Fields(command)
	for i, word := range args {
		if value := longWords[word]; value != nil {
			args[i] = value()
		}
	}
	return args
}

// longWays send some commands, and return their replies.
var longWays = map[string]func(c *redistest.Conn, commands []string) string{
	"alone": func(c *redistest.Conn, commands []string) (replies string) {
		for _, command := range commands {
			replies += c.Do(withLongWords(command)...)
		}
		return replies
	},
	"pipeline": pipelineLong,
	"multi": func(c *redistest.Conn, commands []string) string {
		return pipelineLong(c, slices.Concat([]string{"multi"}, commands, []string{"exec"}))
	},
	"scripts": func(c *redistest.Conn, commands []string) (replies string) {
		for _, command := range commands {
			replies += c.Do(withLongWords("eval return(redis.pcall(unpack(ARGV))) 0 " + command)...)
		}
		return replies
	},
}

func pipelineLong(c *redistest.Conn, commands []string) (replies string) {
	var all strings.Builder
	for _, command := range commands {
		all.WriteString(redistest.Encode(withLongWords(command)...))
	}
	c.Send(all.String())
	for range commands {
		replies += c.Answer()
	}
	return replies
}

// longServers has a server with ordered pipelines and one hash, and one with concurrent pipelines.
var longServers = map[string]func(*resp.Config){
	"one shard": resptest.InShop,
	"spread":    func(c *resp.Config) { c.Guard, c.Namespace = resptest.GuardWithNamespaces(), resptest.Wiki.Name },
}

// C44. Each line is one pipeline or transaction, and goes on with the keys of the previous line.
const longStringLines = `set {t}a LONG pxat 9000000000000; strlen {t}a; type {t}a
get {t}a; getrange {t}a 0 -1; getrange {t}a 1 5; pexpiretime {t}a
set {t}a OTHER keepttl get; set {t}a LONG nx; setnx {t}a LONG; pexpiretime {t}a
getex {t}a persist; pexpiretime {t}a; mget none {t}a none
getset {t}a short; append {t}a er; get {t}a
setex {t}a 1000 LONG; setbit {t}a 1 1; append {t}a end; copy {t}a {t}b; get {t}b
getdel {t}b; set {t}b new nx; get {t}b
set {t}a x nx get; rename {t}a {t}c; get {t}c; del {t}c
psetex {t}a 1000000 FULL
append {t}a abc; append {t}a d; append {t}a e; getrange {t}a -6 -1
get {t}a; mset {t}a NINE {t}b LONG; msetnx {t}b OTHER {t}c 1
mget {t}a {t}b; set {t}a short xx; msetnx {t}c LONG {t}d 1
append {t}a NINE; setrange {t}b 3 NINE; setrange {t}e 5000000 LONG; append {t}f LONG
mget {t}a {t}b {t}c {t}e {t}f
set {t}a LONG; getrange {t}a 0 -1
mset a LONG b short; get a; rename a c; get c`

func TestLongStringsAreReadAndWrittenAsInRedis(t *testing.T) {
	theirs := redistest.Dial(t, redistest.Redis70(t))
	for server, configure := range longServers {
		for name, way := range longWays {
			if testing.Short() && name != "pipeline" {
				continue
			}
			t.Run(server+"/"+name, func(t *testing.T) {
				store := resptest.NewStore()
				s, addr := resptest.Serve(t, store, configure)
				ours := redistest.Dial(t, addr)
				theirs.Do("flushall")
				for line := range strings.SplitSeq(longStringLines, "\n") {
					commands := strings.Split(line, "; ")
					if got, want := way(ours, commands), way(theirs, commands); got != want {
						t.Fatalf("%s:\n%d bytes: %.200q ... %q\nwant %d bytes: %.200q", line, len(got), got, got[max(0, len(got)-200):], len(want), want)
					}
					store.Started = nil
				}
				if err := store.Data.Check(); err != nil {
					t.Error(err)
				}
				if ours.Do("ping"); resptest.Metric(s, "held_bytes") != 0 {
					t.Errorf("%d bytes are still held", resptest.Metric(s, "held_bytes"))
				}
			})
		}
	}
}

func TestConditionsCompareLongStrings(t *testing.T) {
	for server, configure := range longServers {
		for name, way := range longWays {
			c := resptest.Dial(t, resptest.NewStore(), configure)
			for _, step := range [][2]string{
				{"set k LONG; set k x ifeq OTHER; set k x ifne LONG; delex k ifne LONG; strlen k", "+OK $-1 $-1 :0 :4194305"},
				{"set k x ifeq short; delifeq k short; strlen k", "$-1 :0 :4194305"},
				{"set k OTHER ifeq LONG; delex k ifeq OTHER; set k LONG", "+OK :1 +OK"},
				{"set k x ifne short get; get k", "LONG x"},
			} {
				got := strings.ReplaceAll(way(c, strings.Split(step[0], "; ")), longWords["LONG"](), "LONG")
				if !strings.HasSuffix(resptest.Brief(got), step[1]) {
					t.Fatalf("%s, %s: %s: %.300q, want %s", server, name, step[0], got, step[1])
				}
			}
		}
	}
}

func TestTheLongestStringIsMovedWholeAndALongerOneIsRefused(t *testing.T) {
	if testing.Short() {
		t.Skip("moves 64 MiB many times")
	}
	c := resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) {
		resptest.InShop(c)
		c.MaxHeldBytes = 512 << 20
	})
	value := longString(1, collection.MaxLongString)
	expect := func(want string, args ...string) {
		t.Helper()
		if got := c.Do(args...); !strings.Contains(got, want) {
			t.Fatalf("%.60q: %.300q", args, got)
		}
	}
	expect("+OK", "set", "k", value)
	expect(value, "get", "k")
	expect(value, "eval", "return redis.call('get', 'k')", "0")
	expect("+OK", "eval", "return redis.call('set', 'other', ARGV[1])", "0", value)
	_, payload, _ := strings.Cut(strings.TrimSuffix(c.Do("dump", "other"), "\r\n"), "\r\n")
	expect("+OK", "restore", "restored", "0", payload)
	expect(":1", "copy", "restored", "copied")
	expect(value, "getdel", "copied")
	expect("67108864 bytes, the limit for a string that is written whole: write it in parts", "set", "k", value+"x")
	expect(":67108865", "append", "k", "x")
	for _, command := range []string{"get", "getdel"} {
		expect("the limit is 67108864 bytes", command, "k")
	}
	expect("GETRANGE returns at most 67108864", "getrange", "k", "0", "-1")
	expect(value[1:]+"x", "getrange", "k", "1", "-1")
}

func TestALongStringIsNoNumber(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), resptest.InShop)
	c.Do(withLongWords("set k LONG")...)
	for name, way := range longWays {
		if got := way(c, []string{"incr k", "incrbyfloat k 1"}); !strings.Contains(got, "not an integer") || !strings.Contains(got, "not a valid float") {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestALongStringBesideOtherHashesNamesTheRemedy(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), longServers["spread"])
	if got := c.Do(withLongWords("mset a NINE b short")...); !strings.Contains(got, "give all keys one {tag}") {
		t.Error(got)
	}
	resptest.Exchange(t, c, "exists a b", ":0")
}

// C45. A shard writes a draft in steps, and all other bytes of a commit at once.
func TestLargeWritesOfStringsTravelInDrafts(t *testing.T) {
	slowtest.Skip(t)
	store := resptest.NewStore()
	c := resptest.Dial(t, store, func(c *resp.Config) {
		resptest.InShop(c)
		c.MaxHeldBytes = 512 << 20
	})
	nine := longWords["NINE"]()
	c.Do("set", "a", nine)
	_, payload, _ := strings.Cut(strings.TrimSuffix(c.Do("dump", "a"), "\r\n"), "\r\n")
	for _, command := range [][]string{
		{"restore", "b", "0", payload},
		{"copy", "b", "c"},
		{"append", "b", nine},
		{"setrange", "b", "5", nine},
		{"append", "new", nine},
		{"append", "b", nine[:5<<20]},
		{"getset", "a", nine},
		{"rename", "b", "d"},
		{"setbit", "d", "4000000000", "1"},
		{"eval", "redis.call('set', 'a', ARGV[1]) return redis.call('append', 'a', '.')", "0", nine},
		{"eval", "for i = 1, 10 do redis.call('set', i, ARGV[1]) end return 1", "0", nine[:1<<20]},
		withLongWords("mset e FULL f FULL g FULL"),
	} {
		store.Started = nil
		reply := c.Do(command...)
		last := len(store.Started) - 1
		atOnce := store.Started[last].SizeVT()
		for _, r := range store.Started[:last] {
			if piece := r.GetLargeTxn().GetPiece(); piece.GetDraft() == kvpb.DraftForm_DRAFT_FORM_UNSPECIFIED {
				atOnce += piece.SizeVT()
			}
		}
		if reply[0] == '-' || atOnce > 64<<10 {
			t.Errorf("%.20q commits %d bytes outside drafts, and replies %.200q", command, atOnce, reply)
		}
	}
	for key, want := range map[string]string{"a": nine + ".", "c": nine, "new": nine, "10": nine[:1<<20]} {
		if got := c.Do("mget", key); got != redistest.Encode(want) {
			t.Errorf("%s has other bytes: %.80q", key, got)
		}
	}
	if err := store.Data.Check(); err != nil {
		t.Error(err)
	}
}
