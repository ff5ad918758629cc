package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/tools/internal/bullmq"
)

// removeBacklog drains more jobs than a commit could compare key by key, in a namespace of one shard. With
// E2E_BACKLOG it goes on to 100,000, and beyond the limit.
func (c *cluster) removeBacklog(programs bullmq.Programs) {
	t, router := c.t, c.startRouterInNamespace("backlog")
	defer router.kill()
	// Each line begins with its step.
	expect := func(lines ...string) {
		args := []string{programs.Backlog(), strings.TrimPrefix(router.redis, "127.0.0.1:")}
		for _, line := range lines {
			args = append(args, strings.Fields(line)[0])
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, "node", args...)
		cmd.Stderr = t.Output()
		if out, err := cmd.Output(); err != nil || strings.TrimSpace(string(out)) != strings.Join(lines, "\n") {
			t.Fatalf("%v\n%s\nwant\n%s", err, out, strings.Join(lines, "\n"))
		}
	}
	expect("add:3000 3000", "drain 0")
	r := redis.NewClient(&redis.Options{Addr: router.redis, ReadTimeout: time.Minute})
	defer r.Close()
	if left, err := r.Keys(t.Context(), "bull:backlog:[0-9]*").Result(); err != nil || len(left) > 0 {
		t.Errorf("%d keys of jobs are left: %v", len(left), err)
	}
	if os.Getenv("E2E_BACKLOG") != "" {
		expect("add:100000 100000", "clean:100000 0", "add:100000 100000", "drain 0")
		expect("add:140000 140000", "drain 140000 ERR 'eval' uses more than 131072 keys; nothing was written: use fewer at once")
	}
}

// startRouterInNamespace creates a namespace of one shard, and starts a router whose Redis clients use it.
func (c *cluster) startRouterInNamespace(name string) *process {
	c.ctl("namespace", "create", name)
	router := newRouter(c.t, filepath.Join(c.t.TempDir(), "router"), c.pd.addr)
	router.spec.Args = append(router.spec.Args, "--redis-namespace="+name, "--memory=2GiB")
	router.start()
	r := redis.NewClient(&redis.Options{Addr: router.redis})
	defer r.Close()
	eventually(c.t, time.Minute, "the router to serve", func() error { return r.Exists(c.t.Context(), "k").Err() })
	return router
}
