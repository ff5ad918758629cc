package e2e

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
)

// roundTripData writes about ARGV[1] small keys, of which a fifth are collections, and a collection of each type
// with ARGV[2] elements. Its streams have pending entries that were trimmed or deleted.
const roundTripData = `
local call = redis.call
for i = 1, math.ceil(ARGV[1] / 25) do
	for j = 1, 19 do call('set', 'page:'..i..':'..j, i * j) end
	call('set', 'string:\0\255'..i, string.rep('\0\255x', i % 30))
	call('hset', 'hash:'..i, 'name', 'n'..i, '', i)
	call('sadd', 'set:'..i, i, 'a', '')
	call('zadd', 'zset:'..i, i / 7, 'a', '-inf', 'b', '1e300', 'c')
	call('rpush', 'list:'..i, i, '', i)
	call('xadd', 'stream:'..i, i..'-1', 'f', i, 'f', '')
	if i % 10 == 0 then
		for _, kind in ipairs{'string:\0\255', 'hash:', 'set:', 'zset:', 'list:', 'stream:'} do call('expire', kind..i, 36000 + i) end
		redis.pcall('hexpire', 'hash:'..i, 18000 + i, 'fields', 1, 'name')
		call('xgroup', 'create', 'stream:'..i, 'workers', 0)
		call('xreadgroup', 'group', 'workers', 'ann', 'streams', 'stream:'..i, '>')
	end
end
for i = 1, ARGV[2] do
	call('rpush', 'large:list', i)
	call('hset', 'large:hash', 'f'..i, i)
	call('sadd', 'large:set', 'm'..i)
	call('zadd', 'large:zset', i / 7, 'm'..i)
	call('xadd', 'large:stream', i..'-1', 'f', i)
	call('pfadd', 'visitors', i)
end
for _, group in ipairs{'', 'audit', 'workers'} do
	call('xgroup', 'create', 'large:stream', group, 0)
	call('xgroup', 'createconsumer', 'large:stream', group, 'idle')
	call('xreadgroup', 'group', group, 'ann', 'count', math.floor(ARGV[2] / 2), 'streams', 'large:stream', '>')
end
call('xclaim', 'large:stream', 'workers', 'bob', 0, '2-1', '8-1', 'idle', 600000, 'retrycount', 7)
call('xack', 'large:stream', 'audit', '1-1', '9-1')
call('xtrim', 'large:stream', 'minid', 4)
call('xdel', 'large:stream', '7-1', ARGV[2]..'-1')
call('xtrim', 'stream:10', 'maxlen', 0)
call('xgroup', 'create', 'empty', 'ahead', '5-5', 'mkstream')
return 1`

// The steps are those of docs/operations/import-export.md. Both servers are the redis-server on PATH, which
// may be Valkey's. MIRUVOR_EXPORT_KEYS sets the size.
func TestEndToEndKeysMoveFromRedisAndBack(t *testing.T) {
	keys := numberInEnv(t, "MIRUVOR_EXPORT_KEYS", 1000)
	origin := redis.Options{Addr: redistest.Redis(t, "--enable-debug-command", "local")}
	for database, share := range applicationShares {
		r := inDatabase(origin, database)
		if err := r.Eval(t.Context(), roundTripData, nil, keys*share/100, max(keys/10, 3000)*share/100).Err(); err != nil {
			t.Fatal(err)
		}
		r.Close()
	}
	c, _, _ := protectedConsole(t)
	target, asTarget := startProtectedRedis(c)
	step := func(line string, code int, says string) {
		t.Helper()
		begin := time.Now()
		got := miructl(t, "", c.router.addr, c.words(line)...)
		if got.code != code || !strings.Contains(got.out+got.err, says) {
			t.Fatalf("%s: %+v", line, got)
		}
		t.Logf("%.14s: %.1f s\n%s%s", line, time.Since(begin).Seconds(), got.err, got.out)
	}
	export, compare := "export redis "+asTarget, "import compare "+strings.ReplaceAll(asTarget, "--target", "--source")
	c.run("namespace create shop", "user add shop --namespace shop --role readwrite --no-password", "kv put outside 1")
	c.save("token", "token create shop app")
	c.expect("kv scan --namespace shop --token-file @token", 0, "")

	step("import redis "+origin.Addr+" --namespace shop", 0, " 0 differences")
	step(export+" --namespace shop", 0, "\n0 keys changed meanwhile")
	step(compare+" --namespace shop", 0, " 0 differences")
	expectEqualServers(t, origin, target)
	if testing.Short() || os.Getenv("MIRUVOR_EXPORT_KEYS") != "" {
		return
	}

	step(export+" --namespace shop", 6, "it holds keys")
	expectRedis(t, target, "del large:stream", "1")
	step(export+" --namespace shop --merge --token-file @token", 0, "wrote 1 key, kept")
	expectEqualServers(t, origin, target)
	step(export+" --target-user stranger", 1, "check --target-user")
	step(export+" --merge --token-file @token", 3, "nothing was exported")

	expectRedis(t, target, "flushall", "OK")
	step(export+" --namespace shop --dry-run", 0, "nothing was written")
	step(compare, 6, "1 difference\ndatabase 0: outside is not in Redis")
	step(export+" -o json", 0, `"consistent_snapshot": true`)
	step(compare, 0, "compared 1 key: 0 differences")
}

// startProtectedRedis returns a plain port for the test. The arguments for miructl name a port with TLS, and
// a user with the permissions that the manual lists.
func startProtectedRedis(c console) (plain redis.Options, arguments string) {
	ports, err := listen.FreePorts(1)
	if err != nil {
		c.t.Fatal(err)
	}
	node := tlstest.NewAuthority(c.t).Node(c.t)
	plain.Addr = redistest.Redis(c.t, "--enable-debug-command", "local", "--tls-port", strconv.Itoa(ports[0]),
		"--tls-cert-file", node.Cert, "--tls-key-file", node.Key, "--tls-auth-clients", "no")
	expectRedis(c.t, plain, "acl setuser mover on >s3cret ~* +@read +@write +info +select", "OK")
	os.WriteFile(c.dir+"/mover", []byte("s3cret\n"), 0o600)
	return plain, fmt.Sprintf("127.0.0.1:%d --target-tls-ca %s --target-user mover --target-password-file @mover", ports[0], node.CA)
}

// expectEqualServers lets the servers judge. Their digest lacks the times of expiries, and all of a stream but its entries.
func expectEqualServers(t *testing.T, origin, target redis.Options) {
	t.Helper()
	for database := range applicationShares {
		from, to := inDatabase(origin, database), inDatabase(target, database)
		defer from.Close()
		defer to.Close()
		keys, err := from.Keys(t.Context(), "*").Result()
		if len(keys) == 0 {
			t.Fatalf("no keys: %v", err)
		}
		var questions [][]any
		if database == 0 {
			questions = append(questions, []any{"debug", "digest"})
		}
		fieldExpiry := hasFieldExpiry(t, from)
		for _, key := range keys {
			questions = append(questions, []any{"pexpiretime", key})
			switch {
			case strings.Contains(key, "stream") || key == "empty":
				questions = append(questions, []any{"xinfo", "stream", key, "full", "count", 0})
			case strings.Contains(key, "hash") && fieldExpiry:
				questions = append(questions, []any{"hpexpiretime", key, "fields", 2, "name", ""})
			}
		}
		for page := range slices.Chunk(questions, 1000) {
			want, got := repliesTo(t, from, page), repliesTo(t, to, page)
			for i := range page {
				if !equalReplies(want[i], got[i]) {
					t.Fatalf("database %d: %v gives %.900s, at the origin %.900s", database, page[i], fmt.Sprint(got[i]), fmt.Sprint(want[i]))
				}
			}
		}
	}
}

func repliesTo(t *testing.T, server *redis.Client, commands [][]any) (replies []any) {
	pipe := server.Pipeline()
	for _, args := range commands {
		pipe.Do(t.Context(), args...)
	}
	done, err := pipe.Exec(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, cmd := range done {
		replies = append(replies, cmd.(*redis.Cmd).Val())
	}
	return replies
}

// equalReplies ignores a stream's layout in memory and the times of its consumers. Other times may be later by
// the delay with which the import has got them, because it asks for durations.
func equalReplies(want, got any) bool {
	switch want := want.(type) {
	case []any:
		list, _ := got.([]any)
		if len(list) != len(want) {
			return false
		}
		for i := range want {
			ignored := i > 0 && slices.Contains([]any{"radix-tree-keys", "radix-tree-nodes", "seen-time", "active-time"}, want[i-1])
			if !ignored && !equalReplies(want[i], list[i]) {
				return false
			}
		}
		return true
	case int64:
		const earliestTimeMs, delayMs = 1e12, 30_000
		n, ok := got.(int64)
		return ok && (n == want || (want > earliestTimeMs && max(n-want, want-n) < delayMs))
	}
	return want == got
}
