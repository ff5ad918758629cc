package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/tools/internal/bullmq"
)

// TestEndToEndJobQueues runs four job queues with their default key names: producers on one router,
// and workers on two. The programs run on Redis too, so that a mistake in one is not taken for a
// fault of the cluster. Then stores die and shards split under a BullMQ queue.
func TestEndToEndJobQueues(t *testing.T) {
	slowtest.Skip(t)
	t.Parallel()
	c := startCluster(t, 3, 4)
	routers := []string{c.router.redis, c.startSecondRedisRouter().redis}
	dir := t.TempDir()
	install := sync.OnceValues(func() (bullmq.Programs, error) { return bullmq.Install(t.Context(), dir) })
	installBullMQ := func(t *testing.T) bullmq.Programs {
		if _, err := exec.LookPath("npm"); err != nil {
			t.Skip("npm is missing: install Node.js 26")
		}
		programs, err := install()
		checkInstalled(t, err)
		return programs
	}

	t.Run("libraries", func(t *testing.T) {
		t.Run("BullMQ", func(t *testing.T) {
			t.Parallel()
			checkQueue(t, routers, "results delayed retried flow administration", "node", installBullMQ(t).Features())
		})
		t.Run("asynq", func(t *testing.T) {
			t.Parallel()
			program := filepath.Join(t.TempDir(), "asynq")
			installLibraries(t, "testdata/libraries/go", "go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", program, "./asynq")
			checkQueue(t, routers, "results delayed retried administration", program)
		})
		t.Run("rq", func(t *testing.T) {
			t.Parallel()
			checkQueue(t, routers, "results delayed retried administration", pythonWith(t, "rq"), "with_rq.py")
		})
		t.Run("Celery", func(t *testing.T) {
			t.Parallel()
			checkQueue(t, routers, "results delayed retried flow administration", pythonWith(t, "celery"), "with_celery.py")
		})
	})
	if testing.Short() {
		return // make e2e also runs the jobs under faults
	}
	programs := installBullMQ(t)
	t.Run("planted loss", func(t *testing.T) { findPlantedLoss(t, programs, routers) })
	c.loseNoJob(programs, routers)
	c.removeBacklog(programs)
}

// pythonWith returns Debian's Python, which finds Debian's packages.
func pythonWith(t *testing.T, module string) string {
	py := tool(t, "/usr/bin/python3")
	if exec.Command(py, "-c", "import "+module).Run() != nil {
		t.Skip(module + " is not installed: scripts/e2e-tools installs it")
	}
	return py
}

// checkQueue runs a program that takes two ports, and prints the names of the checks that pass.
func checkQueue(t *testing.T, routers []string, want string, command ...string) {
	run := func(t *testing.T, addrs ...string) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, command[0], command[1:]...)
		for _, addr := range addrs {
			cmd.Args = append(cmd.Args, strings.TrimPrefix(addr, "127.0.0.1:"))
		}
		var log strings.Builder
		cmd.Dir, cmd.Stderr, cmd.Env = "testdata/queues", &log, append(os.Environ(), "PYTHONDONTWRITEBYTECODE=1")
		// A program that fails leaves its workers behind, in its process group and with its output open.
		cmd.SysProcAttr, cmd.WaitDelay = &syscall.SysProcAttr{Setpgid: true}, 5*time.Second
		out, err := cmd.Output()
		if err != nil && cmd.Process != nil {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		}
		if got := strings.Join(strings.Fields(string(out)), " "); err != nil || got != want {
			t.Errorf("passed %q, want %q: %v\n%s", got, want, err, &log)
		} else if strings.Contains(log.String(), "redis.exceptions") {
			t.Errorf("a worker logged an error:\n%s", &log)
		}
	}
	t.Run("Redis", func(t *testing.T) {
		t.Parallel()
		addr := redistest.Redis(t)
		run(t, addr, addr)
	})
	t.Run("Miruvor", func(t *testing.T) {
		t.Parallel()
		run(t, routers...)
	})
}

// findPlantedLoss undoes two acknowledged writes, as a failover of Redis can: one that queued a job,
// and one that completed another.
func findPlantedLoss(t *testing.T, programs bullmq.Programs, routers []string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	r := redis.NewClient(&redis.Options{Addr: routers[0], ReadTimeout: time.Minute})
	defer r.Close()
	ledger := bullmq.NewLedger("planted")
	for _, step := range []struct {
		mode bullmq.Mode
		then []any
	}{
		{bullmq.Add, []any{"LREM", ledger.Key("wait"), 1, "job-3"}},
		{bullmq.Work, []any{"ZREM", ledger.Key("completed"), "job-7"}},
	} {
		if _, err := programs.Run(ctx, bullmq.Load{Mode: step.mode, Addrs: routers, Jobs: 10}, ledger); err != nil {
			t.Fatal(err)
		}
		if n, err := r.Do(ctx, step.then...).Int(); n != 1 {
			t.Fatalf("%v: %d, %v", step.then, n, err)
		}
	}
	if err := ledger.Check(ctx, r); err == nil || !strings.Contains(err.Error(), "2 of 10 acknowledged jobs") {
		t.Errorf("the check returned %v, want two lost jobs", err)
	}
}

// loseNoJob keeps a queue busy while the leaders of its keys die and their shards split. It goes on
// until each fault has happened once, and E2E_JOBS jobs have run.
func (c *cluster) loseNoJob(programs bullmq.Programs, routers []string) {
	t, jobs := c.t, 500
	if text := os.Getenv("E2E_JOBS"); text != "" {
		var err error
		if jobs, err = strconv.Atoi(text); err != nil {
			t.Fatalf("E2E_JOBS: %v", err)
		}
	}
	ledger := bullmq.NewLedger("faults")
	stop, ended := make(chan struct{}), make(chan error, 1)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		_, err := programs.Run(ctx, bullmq.Load{Mode: bullmq.AddAndWork, Addrs: routers, Stop: stop}, ledger)
		ended <- err
	}()
	awaitJobs := func() {
		want := ledger.Ran() + 100
		eventually(t, 2*time.Minute, "more jobs to run", func() error {
			if len(ended) > 0 {
				t.Fatalf("BullMQ ended early: %v", <-ended)
			}
			if ran := ledger.Ran(); ran < want {
				return fmt.Errorf("%d of %d have run", ran, want)
			}
			return nil
		})
	}

	kills := 0
	awaitJobs()
	for keys := []string{"wait", "active", "completed"}; kills < 2 || ledger.Ran() < jobs; kills++ {
		key := ledger.Key(keys[kills%len(keys)])
		leader := c.awaitLeaderOf(key)
		leader.kill()
		awaitJobs()
		leader.start()
		c.awaitHealthy()
		if kills == 0 {
			c.split(shardOf(t, c.shardList(), key).ID, 2*time.Minute)
			c.awaitReplicated()
		}
		for next := ledger.Ran() + max(1, jobs/20); ledger.Ran() < next; {
			awaitJobs()
		}
	}
	close(stop)
	// A job whose worker got an error returns to the queue when its lock of 30 s has expired.
	defer time.AfterFunc(3*time.Minute, cancel).Stop()
	if err := <-ended; err != nil {
		t.Fatal(err)
	}

	r := redis.NewClient(&redis.Options{Addr: routers[1], ReadTimeout: time.Minute})
	defer r.Close()
	if err := ledger.Check(t.Context(), r); err != nil {
		t.Error(err)
	}
	errs := slices.Compact(slices.Sorted(slices.Values(ledger.Errors)))
	t.Logf("%d jobs through %d kills and a split: %d ran again, %d calls failed %q",
		ledger.Added(), kills, ledger.Repeats(), len(ledger.Errors), errs[:min(5, len(errs))])
	if ledger.Repeats() > 0 && len(ledger.Errors) == 0 {
		t.Errorf("safety violation: %d jobs ran again although no call failed", ledger.Repeats())
	}
}

// awaitLeaderOf returns the store that leads a key's shard.
func (c *cluster) awaitLeaderOf(key string) *process {
	var id uint64
	eventually(c.t, time.Minute, "a leader for "+key, func() error {
		if id = shardOf(c.t, c.shardList(), key).LeaderStore; id == 0 {
			return fmt.Errorf("the shard of %s has none", key)
		}
		return nil
	})
	return c.stores[id-1]
}

// Each line of code in the guide stands in the program that TestEndToEndJobQueues runs for its library.
func TestTheGuideToQueuesQuotesTestedPrograms(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	guide := read("../../../docs/guides/queues.md")
	for library, file := range map[string]string{
		"BullMQ": "../../internal/bullmq/program/features.ts",
		"asynq":  "testdata/libraries/go/asynq/main.go",
		"rq":     "testdata/queues/with_rq.py",
		"Celery": "testdata/queues/with_celery.py",
	} {
		example := regexp.MustCompile("(?s)\n### " + library + "\n[^#]*?```\\w+\n(.+?)```").FindStringSubmatch(guide)
		if example == nil {
			t.Fatalf("the guide has no example for %s", library)
		}
		program := read(file)
		for line := range strings.Lines(example[1]) {
			if code := strings.TrimSpace(line); !strings.Contains(program, code) {
				t.Errorf("%s lacks the guide's line %q", file, code)
			}
		}
	}
}
