package commands_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

var recordPayloads = flag.String("record-payloads", "", "save the payloads of the redis-server in PATH under this name, such as redis-8.8")

// recordedPayloads has a file for each release, with its payloads of dumpSamples.
const recordedPayloads = "../../../../shard/rdb/testdata/"

// dumpSamples returns commands that fill the key k, so that Redis uses each of its encodings.
func dumpSamples() map[string]string {
	const (
		numbers  = "0 12 13 127 128 -1 -129 4095 -4096 4096 -32768 32768 -8388608 8388608 -2147483648 2147483648 -9223372036854775808 007"
		scores   = "zadd k -inf a inf b 0.1 c -3 d 1e300 e 0.30000000000000004 f 0 17"
		entries  = "xadd k 1-5 a 1 b x; xadd k 2-0 a 2 b y; xadd k 300-1 c -7; xadd k 18446744073709551615-3 a 3 b z"
		expiries = "; hpexpireat k 9000000000000 fields 1 a; hpexpireat k 4102444800000 fields 1 b"
	)
	long := func(n int) string { return " " + strings.Repeat("v", n) }
	return map[string]string{
		"text": "set k hello", "int8": "set k -5", "int16": "set k -300", "int32": "set k 70000", "compressed": "set k" + long(20000),
		"list":            "rpush k " + numbers + long(63) + long(64) + long(300) + " x" + long(4095) + long(4096) + long(16378) + " y",
		"intset16":        "sadd k 1 -2",
		"intset32":        "sadd k 1 -70000",
		"intset64":        "sadd k 1 -9223372036854775808",
		"small set":       "sadd k a 1",
		"set":             "sadd k a 1" + long(100),
		"small zset":      scores,
		"zset":            scores + " 5" + long(100),
		"small hash":      "hset k " + numbers,
		"hash":            "hset k a 1 b" + long(100),
		"small expiries":  "hset k a 1 b x c y" + expiries,
		"expiries":        "hset k a 1 b x c" + long(100) + expiries,
		"stream":          entries,
		"stream of nodes": "xadd k 1 f" + long(125) + " g" + long(126) + "; xadd k 2 f" + long(16377) + "; xadd k 4 f" + long(16379),
		"two trailers":    "xadd k 1 f" + long(16378) + "; xadd k 2 f v",
		"empty stream":    "xgroup create k g 0 mkstream",
		"trimmed stream":  entries + "; xtrim k maxlen 0",
		"groups": entries + "; xgroup create k g 0; xgroup create k other $; xreadgroup group g bob count 1 streams k >; " +
			"xreadgroup group g alice count 2 streams k >; xclaim k g bob 0 300-1 time 1000 retrycount 70; xdel k 2-0",
		"idle consumer": entries + "; xgroup create k g 0; xgroup createconsumer k g idle",
	}
}

// fill reports false if the server lacks a command of the sample.
func fill(t *testing.T, c *redistest.Conn, sample string) bool {
	t.Helper()
	c.Do("flushall")
	for command := range strings.SplitSeq(sample, "; ") {
		if reply := resptest.Run(c, command); strings.HasPrefix(reply, "-ERR unknown command") {
			return false
		} else if reply[0] == '-' {
			t.Fatalf("%.100s: %s", command, reply)
		}
	}
	return true
}

func dumpOf(t *testing.T, c *redistest.Conn, key string) string {
	t.Helper()
	head, payload, _ := strings.Cut(c.Do("dump", key), "\r\n")
	if payload == "" {
		t.Fatalf("dump %s: %s", key, head)
	}
	return strings.TrimSuffix(payload, "\r\n")
}

func versionOf(payload string) byte { return payload[len(payload)-10] }

func expectReply(t *testing.T, c *redistest.Conn, prefix string, args ...string) {
	t.Helper()
	if reply := c.Do(args...); !strings.HasPrefix(reply, prefix) {
		t.Fatalf("%.60q: got %.300q, want %q", args, reply, prefix)
	}
}

var (
	streamLayout   = regexp.MustCompile(`radix-tree-\w+ :\d+`)
	streamTimes    = regexp.MustCompile(`:[12]\d{12}\b`)
	streamActivity = regexp.MustCompile(`active-time \S*`)
	streamCounters = regexp.MustCompile(`(max-deleted-entry-id|entries-added|entries-read|lag) \S+`)
)

// contentOf describes a value without DUMP.
func contentOf(c *redistest.Conn, key string) string {
	do := func(args ...string) string { return resptest.Brief(c.Do(args...)) }
	sorted := func(command string) []string {
		return slices.Sorted(slices.Values(strings.Fields(do(command, key))[1:]))
	}
	switch do("type", key) {
	case "+list":
		return do("lrange", key, "0", "-1")
	case "+set":
		return fmt.Sprint(sorted("smembers"))
	case "+zset":
		return do("zrange", key, "0", "-1", "withscores")
	case "+hash":
		fields := sorted("hkeys")
		return fmt.Sprint(fields, do(append([]string{"hmget", key}, fields...)...), do("hpexpiretime", key, "fields", "3", "a", "b", "c"))
	case "+stream":
		return streamLayout.ReplaceAllString(do("xinfo", "stream", key, "full", "count", "0"), "") + do("xrevrange", key, "+", "-")
	}
	return do("get", key)
}

func expectContent(t *testing.T, c *redistest.Conn, key, like string, ignored ...*regexp.Regexp) {
	t.Helper()
	got, want := contentOf(c, key), contentOf(c, like)
	for _, part := range ignored {
		got, want = part.ReplaceAllString(got, ""), part.ReplaceAllString(want, "")
	}
	if got != want {
		t.Errorf("got  %.1500s\nwant %.1500s", got, want)
	}
}

func TestRestoreReadsThePayloadsOfEachRelease(t *testing.T) {
	c, samples := resptest.Dial(t, resptest.NewStore(), nil), dumpSamples()
	for release, ignored := range map[string][]*regexp.Regexp{
		"redis-6": {streamActivity, streamCounters}, "redis-7.0": {streamActivity}, "redis-8.8": nil, "valkey-9.1": nil,
	} {
		var payloads map[string][]byte
		text, _ := os.ReadFile(recordedPayloads + release + ".json")
		if err := json.Unmarshal(text, &payloads); err != nil {
			t.Fatal(release, err)
		}
		for name, payload := range payloads {
			t.Run(release+"/"+name, func(t *testing.T) {
				fill(t, c, samples[name])
				expectReply(t, c, "+OK", "restore", "restored", "0", string(payload))
				expectContent(t, c, "restored", "k", append(ignored, streamTimes)...)
			})
		}
	}
}

func TestAValueThatRedisMigratesHereReturnsUnchanged(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), resptest.InShop)
	host, port, _ := net.SplitHostPort(addr)
	theirs, ours := redistest.Dial(t, redistest.Redis(t)), redistest.Dial(t, addr)
	theirs.Do("config", "set", "sanitize-dump-payload", "yes")
	isValkey := strings.Contains(theirs.Do("info", "server"), "valkey_version")
	ours.Do("select", "3")
	samples := dumpSamples()
	samples["two trailers, large"] = "xadd k 1 " + strings.Repeat("f", 2097146) + " v"
	samples["pieces"] = "sadd k " + resptest.Numbered("member", 5000)
	samples["uncounted items"] = "xadd k 1 " + resptest.Numbered("", 70000)
	samples["many entries"] = strings.Repeat("xadd k * f v; ", 250) + "xtrim k maxlen 240"
	for name, sample := range samples {
		t.Run(name, func(t *testing.T) {
			if !fill(t, theirs, sample) {
				return
			}
			expectReply(t, theirs, "+OK", "migrate", host, port, "k", "3", "60000", "copy", "replace")
			isOlder := versionOf(dumpOf(t, theirs, "k")) < 14
			if (isValkey && strings.Contains(name, "expiries")) || ((isValkey || isOlder) && strings.Contains(name, "two trailers")) {
				expectReply(t, theirs, "-ERR", "restore", "back", "0", dumpOf(t, ours, "k"))
				return
			}
			expectReply(t, theirs, "+OK", "restore", "back", "0", dumpOf(t, ours, "k"))
			expectContent(t, theirs, "back", "k")
		})
	}
	if *recordPayloads != "" {
		savePayloads(t, theirs, filepath.Join(recordedPayloads, *recordPayloads+".json"))
	}
}

func savePayloads(t *testing.T, c *redistest.Conn, path string) {
	payloads := map[string][]byte{}
	for name, sample := range dumpSamples() {
		if fill(t, c, sample) {
			payloads[name] = []byte(dumpOf(t, c, "k"))
		}
	}
	text, _ := json.MarshalIndent(payloads, "", "  ")
	if err := os.WriteFile(path, append(text, '\n'), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestTheOptionsOfRestoreEqualThoseOfRedis(t *testing.T) {
	redis := redistest.Redis(t)
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	theirs, ours := redistest.Dial(t, redis), redistest.Dial(t, addr)
	resptest.Run(ours, "set s v; rpush l a")
	for _, payload := range []string{dumpOf(t, ours, "s"), dumpOf(t, ours, "l"), "", "no valid payload"} {
		for _, before := range []string{"del k", "set k old exat 8000000000", "del k; sadd k old; expireat k 8000000000"} {
			for options := range strings.SplitSeq("0; -1; x; 0 REPLACE; 0 absttl replace; 1 absttl; 1 absttl replace; 9000000000000 replace absttl; "+
				"0 idletime 5 idletime 6; 0 idletime -1; 0 idletime; 0 freq 255; 0 freq 256; 0 freq x; 0 freq 1 idletime 1; x other", "; ") {
				outcome := func(c *redistest.Conn) string {
					resptest.Run(c, before)
					return c.Do(slices.Insert(strings.Fields("restore k "+options), 3, payload)...) + c.Do("pexpiretime", "k") + contentOf(c, "k")
				}
				if got, want := outcome(ours), outcome(theirs); got != want {
					t.Errorf("%s; restore %q %s: got %q, want %q", before, payload, options, got, want)
				}
			}
		}
	}
}
