package e2e

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
)

// TestEndToEndRepliesMatchRedis runs random sequences of commands on a
// redis-server and on a cluster, and compares the answers.
func TestEndToEndRepliesMatchRedis(t *testing.T) {
	slowtest.Skip(t)
	t.Parallel()
	theirs := redistest.Redis70(t)
	c := startCluster(t, 3, 8)
	for seed := range uint64(8) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			redis, ours := redistest.Dial(t, theirs), redistest.Dial(t, c.router.redis)
			for _, conn := range []*redistest.Conn{redis, ours} {
				conn.Do("hello", fmt.Sprint(2+seed%2))
				conn.Do("flushall")
			}
			redistest.Run(t, redis, ours, redistest.Sequence(1000+seed, 600))
			redistest.Run(t, redis, ours, redistest.Transactions(1000+seed, 150))
			redistest.Run(t, redis, ours, redistest.TransactionsOverAnyKeys(2000+seed, 200))
		})
	}
}

// tool finds a third-party program or skips the test.
func tool(t *testing.T, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		t.Skip(name + " is not installed: scripts/redis-tools installs it")
	}
	return path
}

// runTool runs a program that must succeed and returns its output.
func runTool(t *testing.T, input, name string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	var errOut bytes.Buffer
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &errOut
	cmd.WaitDelay = time.Second // a child of the killed program may hold its output open
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s%s", name, args, err, out, errOut.Bytes())
	}
	return string(out)
}

// python writes, reads and walks as a program in Python would.
const python = `
import redis, sys
r = redis.Redis(port=int(sys.argv[1]), decode_responses=True)
assert r.ping()
assert r.set("py:a", "1", ex=100) and 98 <= r.ttl("py:a") <= 100
assert r.incrby("py:a", 41) == 42 and r.get("py:a") == "42"
assert r.set("py:a", "x", nx=True) is None
p = r.pipeline(transaction=False)
for i in range(500):
    p.set("py:%d" % i, i)
    p.get("py:%d" % i)
answers = p.execute()
assert answers[1::2] == [str(i) for i in range(500)], answers[:10]
assert set(r.scan_iter("py:*", count=37)) == {"py:%d" % i for i in range(500)} | {"py:a"}
assert r.mget("py:1", "none") == ["1", None]
assert r.info("server")["redis_mode"] == "standalone"
assert "name" in r.client_list()[0]
try:
    r.incr("py:x" if r.set("py:x", "no") else "")
    raise SystemExit("incremented a word")
except redis.ResponseError as e:
    assert str(e) == "value is not an integer or out of range", e
assert r.pipeline().mset({"tx:%d" % i: i for i in range(2000)}).incr("tx:n").get("tx:7").execute() == [True, 1, "7"]
assert r.delete(*r.keys("tx:*")) == 2001
assert r.pipeline().incr("{tx}n").expire("{tx}n", 100).get("{tx}m").execute() == [1, True, None]
with r.lock("lock", timeout=100) as lock:
    assert lock.extend(100) and r.ttl("lock") > 100
assert not r.exists("lock")
assert r.info()["loading"] == 0
print("fine")
`

// TestEndToEndRedisClientsWorkUnchanged drives the programs and libraries that
// people use.
func TestEndToEndRedisClientsWorkUnchanged(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 8)
	_, port, err := net.SplitHostPort(c.router.redis)
	if err != nil {
		t.Fatal(err)
	}
	t.Run("redis-cli", func(t *testing.T) {
		cli := tool(t, "redis-cli")
		out := runTool(t, "set greeting \"hello world\"\nget greeting\nincr n\nincr n\nhello 3\ninfo clients\nget none\n", cli, "-p", port)
		for _, want := range []string{"OK\nhello world\n1\n2\n", "server redis", "connected_clients:1"} {
			if !strings.Contains(out, want) {
				t.Errorf("redis-cli says %q, not %q", out, want)
			}
		}
		runTool(t, "", cli, "-p", port, "--scan", "--pattern", "g*")
		if out := runTool(t, "", cli, "-3", "-p", port, "--bigkeys", "-i", "0"); !strings.Contains(out, "strings") {
			t.Errorf("redis-cli --bigkeys says %q", out)
		}
	})
	t.Run("redis-benchmark", func(t *testing.T) {
		out := runTool(t, "", tool(t, "redis-benchmark"), "-p", port, "-q", "-n", "3000", "-r", "500", "-P", "16", "-t", "ping,set,get,incr,mset")
		if strings.Contains(out, "Error") || strings.Count(out, "requests per second") != 6 {
			t.Errorf("redis-benchmark says %q", out)
		}
	})
	t.Run("python", func(t *testing.T) {
		py := tool(t, "/usr/bin/python3") // Debian's, which finds Debian's packages
		if exec.Command(py, "-c", "import redis").Run() != nil {
			t.Skip("python3-redis is not installed: scripts/redis-tools installs it")
		}
		if out := runTool(t, "", py, "-c", python, port); out != "fine\n" {
			t.Error(out)
		}
	})
	t.Run("go-redis", func(t *testing.T) { goRedis(t, c) })
}

func goRedis(t *testing.T, c *cluster) {
	r := redis.NewClient(&redis.Options{Addr: c.router.redis})
	defer r.Close()
	ctx := t.Context()
	if err := r.Set(ctx, "shared", "by redis", 0).Err(); err != nil {
		t.Fatal(err)
	}
	if got := c.ctl("kv", "get", "shared"); got != "by redis\n" {
		t.Errorf("miructl reads %q", got)
	}
	c.ctl("kv", "put", "shared", "by miructl")
	if got := r.Get(ctx, "shared").Val(); got != "by miructl" {
		t.Errorf("go-redis reads %q", got)
	}
	for i := range 10 {
		one, two, three := fmt.Sprint("one", i), fmt.Sprint("two", i), fmt.Sprint("three", i)
		if ok, err := r.MSetNX(ctx, one, 1, two, 2).Result(); err != nil || !ok {
			t.Error(ok, err)
		}
		if ok, err := r.MSetNX(ctx, three, 3, two, 3).Result(); err != nil || ok || r.Exists(ctx, one, two, three).Val() != 2 {
			t.Error("safety violation: an MSETNX of a key that exists:", ok, err)
		}
	}
	// cluster status lists the Redis port.
	if out := c.ctl("cluster", "status"); !strings.Contains(out, "redis "+strings.TrimPrefix(c.router.redis, "127.0.0.1:")) {
		t.Errorf("cluster status does not name %s:\n%s", c.router.redis, out)
	}
}

// TestEndToEndRedisReportsAShardWithoutQuorum kills two of three stores.
func TestEndToEndRedisReportsAShardWithoutQuorum(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 2)
	r := redistest.Dial(t, c.router.redis)
	r.Do("set", "a", "1")
	c.stores[0].kill()
	c.stores[1].kill()
	if got := r.Do("set", "a", "2"); !strings.HasPrefix(got, "-CLUSTERDOWN ") && !strings.HasPrefix(got, "-UNKNOWN ") {
		t.Errorf("a write: %q", got)
	}
	// An unknown outcome closes the connection.
	if got := redistest.Dial(t, c.router.redis).Do("get", "a"); !strings.HasPrefix(got, "-CLUSTERDOWN ") {
		t.Errorf("a read: %q", got)
	}
}
