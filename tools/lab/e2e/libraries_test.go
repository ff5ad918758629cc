package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

// TestEndToEndRedisLibrariesRunUnchanged installs pinned libraries and runs the
// programs of testdata/libraries, each over two routers. They run on Redis too, so
// that a mistake in a program is not taken for one of the cluster.
func TestEndToEndRedisLibrariesRunUnchanged(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := startCluster(t, 3, 8)
	second := c.startSecondRedisRouter()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/libraries")); err != nil {
		t.Fatal(err)
	}
	check := func(t *testing.T, want, program string, args ...string) {
		run := func(t *testing.T, a, b string) {
			ports := []string{strings.TrimPrefix(a, "127.0.0.1:"), strings.TrimPrefix(b, "127.0.0.1:")}
			if got := strings.Join(strings.Fields(runTool(t, "", program, append(args, ports...)...)), " "); got != want {
				t.Errorf("passed %q, want %q", got, want)
			}
		}
		t.Run("Redis", func(t *testing.T) { addr := redistest.Redis(t); run(t, addr, addr) })
		t.Run("Miruvor", func(t *testing.T) { run(t, c.router.redis, second.redis) })
	}
	t.Run("node", func(t *testing.T) {
		if _, err := exec.LookPath("npm"); err != nil {
			t.Skip("npm is missing: install Node.js 26")
		}
		main := filepath.Join(dir, "node", "main.js")
		installLibraries(t, filepath.Dir(main), "npm", "ci", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund", "--fetch-retries=0")
		t.Run("ioredis", func(t *testing.T) { check(t, "lock limiter pubsub", "node", main, "ioredis") })
		t.Run("node-redis", func(t *testing.T) {
			check(t, "limiter sessions cache tracking pubsub sharded", "node", main, "node-redis")
		})
	})
	t.Run("go-redis", func(t *testing.T) {
		program := filepath.Join(dir, "program")
		installLibraries(t, filepath.Join(dir, "go"), "go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", program)
		check(t, "lock limiter sessions cache pubsub events tracking", program)
	})
	t.Run("redis-py", func(t *testing.T) {
		py := tool(t, "/usr/bin/python3") // Debian's, which finds Debian's packages
		if exec.Command(py, "-c", "import django_redis, limits, redis, socketio").Run() != nil {
			t.Skip("the Python libraries are not installed: scripts/e2e-tools installs them")
		}
		check(t, "lock watch limiter sessions cache pubsub", py, filepath.Join(dir, "main.py"))
	})
}

// installLibraries runs a package manager. It skips the test on a machine that cannot reach the registry.
func installLibraries(t *testing.T, dir, manager string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), manager, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		checkInstalled(t, fmt.Errorf("%s %q: %w\n%s", manager, args, err, out))
	}
}

// checkInstalled ends the test after an error of a package manager: as skipped if the registry is unreachable.
func checkInstalled(t *testing.T, err error) {
	t.Helper()
	if err == nil {
		return
	}
	for _, offline := range []string{"ENOTFOUND", "EAI_AGAIN", "ECONNREFUSED", "ENETUNREACH", "ETIMEDOUT", "dial tcp", "GOPROXY=off"} {
		if strings.Contains(err.Error(), offline) {
			t.Skipf("this library is NOT tested, because its registry is unreachable: %v", err)
		}
	}
	t.Fatal(err)
}

// startSecondRedisRouter returns once messages pass between the routers in both directions.
func (c *cluster) startSecondRedisRouter() *process {
	second := newRouter(c.t, filepath.Join(c.t.TempDir(), "router"), c.pd.addr)
	second.start()
	ctx := c.t.Context()
	var clients []*redis.Client
	for _, router := range []*process{c.router, second} {
		client := redis.NewClient(&redis.Options{Addr: router.redis})
		defer client.Close()
		eventually(c.t, time.Minute, "the router to serve", func() error { return client.Ping(ctx).Err() })
		defer client.Subscribe(ctx, "ready").Close()
		clients = append(clients, client)
	}
	for _, client := range clients {
		eventually(c.t, time.Minute, "the routers to know each other", func() error {
			n, err := client.Publish(ctx, "ready", "").Result()
			if err == nil && n != 2 {
				err = fmt.Errorf("%d of 2 subscribers", n)
			}
			return err
		})
	}
	return second
}
