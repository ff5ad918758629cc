package commands_test

import (
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

func sparseBitmapGenerator() generator {
	names := []string{"{t}a", "{t}b", "c"}
	return generator{names, formsOf(`set K VALUE; set K VALUE keepttl; set K VALUE nx; del K; sadd K m; setrange K 70000 VALUE
		setbit K FAR 1; setbit K FAR BIT; setbit K NEAR BIT; setrange K BYTE VALUE; append K VALUE; bitfield K incrby u32 FAR 1234567 get i16 NEAR
		bitfield K set u8 NEAR 7 get u8 FAR; getbit K FAR; getbit K NEAR; strlen K; type K; bitcount K; bitcount K NEAR FAR bit; bitpos K BIT; bitpos K BIT BYTE
		getrange K 0 30; getrange K -30 -1; pexpiretime K; pexpiretime K; pexpireat K 9000000000000; persist K; rename K K; copy K K replace; bitop OPERATOR K K K`,
		map[string][]string{
			"K":        names,
			"VALUE":    {"''", "7", "\xff\xff\xff", "abcdefghijklmnopqrstuvwxyz"},
			"BIT":      {"0", "1"},
			"NEAR":     {"0", "9", "8191"},
			"FAR":      {"33554432", "33554440", "33562620", "34000000"},
			"BYTE":     {"1", "1020", "4194310", "4195327"},
			"OPERATOR": {"and", "or", "xor"},
		})}
}

// C38, C40.
func TestLongStringsMatchRedis(t *testing.T) {
	store, g := resptest.NewStore(), sparseBitmapGenerator()
	theirs, ours := redistest.Dial(t, redistest.Redis70(t)), resptest.Dial(t, store, resptest.InShop)
	redistest.Run(t, theirs, ours, redistest.ThreeWays(1, 700, []string{"other"}, g.draw))
	if err := store.Data.Check(); err != nil {
		t.Error(err)
	}
}

// C33. The offsets lie around the sizes at which a job changes between a put, patches and chunks.
func TestPaddedStringsMatchRedis(t *testing.T) {
	store, names := resptest.NewStore(), []string{"{t}a", "{t}b"}
	g := generator{names, formsOf(`set K VALUE; set K VALUE keepttl; set K VALUE pxat 9000000000001; del K; sadd K m; srem K m
		setbit K BITS 1; setbit K BITS 0; setrange K BYTE VALUE; setrange K BYTE VALUE; append K VALUE; bitfield K incrby u32 BITS 1234567
		strlen K; bitcount K; getrange K 0 30; getrange K -30 -1; pexpiretime K; pexpiretime K; pexpireat K 9000000000000; persist K; rename K K`,
		map[string][]string{
			"K":     names,
			"VALUE": {"7", "\xff\xff\xff", strings.Repeat("v", 3000)},
			"BITS":  {"0", "9", "36000", "100000", "600000", "33554440"},
			"BYTE":  {"1", "20", "4500", "9000", "70000"},
		})}
	theirs, ours := redistest.Dial(t, redistest.Redis70(t)), resptest.Dial(t, store, resptest.InShop)
	random := rand.New(rand.NewPCG(1, 1))
	for range 600 {
		call := []string{"eval", `local replies, at = {}, 1
			while ARGV[at] do
				local reply = redis.pcall(unpack(ARGV, at + 1, at + ARGV[at]))
				replies[#replies + 1], at = type(reply) == 'table' and reply.err and 'error' or reply, at + ARGV[at] + 1
			end
			return replies`, "0"}
		for range 1 + random.IntN(8) {
			args := g.draw(random)
			call = append(append(call, strconv.Itoa(len(args))), args...)
		}
		checks := [][]string{call}
		for _, key := range names {
			checks = append(checks, []string{"pexpiretime", key}, []string{"strlen", key}, []string{"getrange", key, "0", "80000"}, []string{"bitcount", key})
		}
		for _, args := range checks {
			if got, want := ours.Do(args...), theirs.Do(args...); got != want {
				t.Fatalf("%.20q after %.20q:\n%.200q, want\n%.200q", args, call[3:], got, want)
			}
		}
	}
	if err := store.Data.Check(); err != nil {
		t.Error(err)
	}
}

// C33.
func TestAScriptCommitsItsEditsWithoutTheZeros(t *testing.T) {
	for _, edits := range []string{
		"call('setbit', k, 3e7, 1)", "call('setrange', k, 3e6, 'v') call('append', k, 'w')", "call('bitfield', k, 'set', 'u8', 3e7, 1)",
		"call('setbit', k, 1, 1) call('setbit', k, 3e7, 1) call('expire', k, 99)", "call('set', k, 'v') call('setbit', k, 3e7, 1)",
		"call('del', k) call('setbit', k, 3e7, 1)", "for i = 2000, 1, -1 do call('setbit', k, i * 15000, 1) end",
	} {
		for _, before := range []string{"del k", "set k short", "setrange k 50000 v", "setrange k 100000 v"} {
			store := resptest.NewStore()
			c := resptest.Dial(t, store, resptest.InShop)
			resptest.Run(c, before)
			got, sent := c.Do("eval", "local k, call = 'k', redis.call "+edits+" return call('strlen', k) > 3e6", "0"), 0
			store.Mu.Lock()
			for _, r := range store.Started {
				sent += r.SizeVT()
			}
			store.Mu.Unlock()
			if got != ":1\r\n" || sent > 30_000 {
				t.Errorf("%s; %s: %q after requests of %d bytes", before, edits, got, sent)
			}
		}
	}
}

func TestAScriptKeepsWhatItHasWrittenToAStringThatItExtends(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), resptest.InShop)
	for _, length := range []int{1, 100_000} {
		c.Do("set", "k", strings.Repeat("a", length), "pxat", "9000000000000")
		c.Do("eval", "redis.call('setrange', 'k', 0, 'b') redis.call('setbit', 'k', 4e7, 1) redis.call('append', 'k', 'z')", "0")
		resptest.Exchange(t, c, "getrange k 0 0; getbit k 40000000; getrange k -1 -1; pexpiretime k", "b :1 z :9000000000000")
	}
}

func TestRedisAndMiruvorRestoreEachOthersBitmaps(t *testing.T) {
	theirs, ours := redistest.Dial(t, redistest.Redis70(t)), resptest.Dial(t, resptest.NewStore(), resptest.InShop)
	for _, pair := range [][2]*redistest.Conn{{theirs, ours}, {ours, theirs}} {
		from, to := pair[0], pair[1]
		resptest.Run(from, "del k; setbit k 40000000 1; setrange k 1020 abcdefgh; bitop not inverse k")
		for key, want := range map[string]string{"k": ":5000001 :30 :8161", "inverse": ":5000001 :39999978 :0"} {
			_, payload, _ := strings.Cut(strings.TrimSuffix(from.Do("dump", key), "\r\n"), "\r\n")
			to.Do("restore", "copy", "0", payload, "replace")
			resptest.Exchange(t, to, "strlen copy; bitcount copy; bitpos copy 1", want)
		}
	}
}

// C39.
func TestACommandThatWouldMoveAWholeBitmapRefuses(t *testing.T) {
	c, namesLimit := resptest.Dial(t, resptest.NewStore(), resptest.InShop), regexp.MustCompile(`^-ERR.*(67108864|512 MiB|for BITOP|not an integer)`)
	resptest.Exchange(t, c, "setbit k 4294967295 1; setbit k 4294967296 1; strlen k; object encoding k; scan 0 type string", ":0 -ERR :536870912 raw *2 0 *1 k")
	for command := range strings.SplitSeq("get k; mget k other; getdel k; getex k ex 9; getset k v; set k v get; incr k; getrange k 0 -1; lcs k k; "+
		"pfadd k a; append k v; bitop not other k", "; ") {
		args := strings.Fields(command)
		for _, args := range [][]string{args, append([]string{"eval", "return redis.call(unpack(ARGV))", "0"}, args...)} {
			if reply := c.Do(args...); !namesLimit.MatchString(reply) {
				t.Errorf("%q replies %.200q", args, reply)
			}
		}
	}
	resptest.Exchange(t, c, "bitop or other k k; bitpos other 1; pttl k; lpush k v", ":536870912 :4294967295 :-1 -WRONGTYPE")
}
