package e2e

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/tools/internal/bullmq"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// application is a program with a namespace and a user of its name. Its environment has:
//
//	NAME, PASSWORD  the user and its token
//	CA              the file of the authority
//	SENTINELS       their ports on 127.0.0.1
//	LEDGER          a file to which it appends "added N" for each acknowledged job, and "ran N"
type application struct {
	t         *testing.T
	name, dir string
	token     string
	env       []string
	// popsOnce is set if its worker takes jobs with BRPOP. A job is then lost, on Redis too, if the
	// connection breaks between the pop and its reply.
	popsOnce bool
	exposed  []int // with popsOnce, the jobs that may have been on their way when a router was killed
}

// TestApplicationsShareAClusterAndSurviveFaults runs five applications at once, with TLS and users.
// Each router and each store is killed once.
func TestApplicationsShareAClusterAndSurviveFaults(t *testing.T) {
	if os.Getenv("E2E_APPLICATIONS") == "" {
		t.Skip("needs further packages: make applications")
	}
	programs, err := bullmq.Install(t.Context(), t.TempDir())
	checkInstalled(t, err)
	c := startSentinelCluster(t, 3, 3, "--sentinel-no-password") // Predis sends none

	sidekiq, celery, bull := c.newApplication("sidekiq"), c.newApplication("celery"), c.newApplication("bullmq")
	laravel, rspamd := c.newApplication("laravel"), c.newApplication("rspamd")
	all := []*application{sidekiq, celery, bull, laravel, rspamd}
	sidekiq.popsOnce, celery.popsOnce = true, true
	sidekiq.start("sidekiq", "-r", "./with_sidekiq.rb", "-c", "1")
	celery.start("/usr/bin/python3", "-m", "celery", "--app=with_celery", "worker", "--pool=solo", "--without-gossip", "--without-mingle", "--without-heartbeat")
	// Laravel runs under a supervisor. Predis never asks a Sentinel again that has failed once.
	laravel.supervise("php", "laravel/artisan", "queue:work", "--tries=100", "--sleep=0")
	bull.start("node", programs.Sentinel())
	stopProducers := []func(){
		sidekiq.start("ruby", "with_sidekiq.rb"), celery.start("/usr/bin/python3", "with_celery.py"),
		laravel.supervise("php", "laravel/artisan", "produce"), c.startRspamd(rspamd),
	}
	awaitNewJobs(t, "the start", all)

	for i, r := range c.routers {
		r.kill()
		for _, a := range all {
			a.noteExposed()
		}
		awaitNewJobs(t, fmt.Sprint("the death of router ", i+1), all)
		r.start()
		c.awaitSentinels(c.sentinels...)
	}
	for _, s := range c.stores {
		s.kill()
		awaitNewJobs(t, "the death of "+s.spec.Name, all)
		s.start()
		c.awaitHealthy()
	}

	for _, stop := range stopProducers {
		stop()
	}
	for _, a := range all {
		a.checkNoJobIsLost(len(c.routers))
	}
	c.checkLearned(rspamd)
	c.checkCacheClear(laravel)
	root := redis.NewClient(c.options(c.router.redis))
	defer root.Close()
	if keys, err := root.Keys(t.Context(), "*").Result(); len(keys) > 0 || err != nil {
		t.Errorf("the root has the keys %q: %v", keys, err)
	}
}

func (c *sentinelCluster) newApplication(name string) *application {
	a := &application{t: c.t, name: name, dir: c.t.TempDir()}
	c.expect("namespace create "+name, 0, "")
	c.run(fmt.Sprintf("user add %s --namespace %[1]s --role readwrite --no-password", name))
	a.token = c.save("token", "token create "+name+" app")
	if err := os.CopyFS(a.dir, os.DirFS("testdata/applications")); err != nil {
		c.t.Fatal(err)
	}
	ports := strings.ReplaceAll(strings.Join(c.sentinels, " "), "127.0.0.1:", "")
	a.env = append(os.Environ(), "NAME="+name, "PASSWORD="+a.token, "CA="+c.authority.CA(), "SENTINELS="+ports, "LEDGER="+a.ledgerFile())
	return a
}

func (c *sentinelCluster) clientOf(a *application, db int) *redis.Client {
	o := c.options(c.router.redis)
	o.Username, o.Password, o.DB = a.name, a.token, db
	client := redis.NewClient(o)
	c.t.Cleanup(func() { _ = client.Close() })
	return client
}

func (a *application) command(args ...string) *exec.Cmd {
	cmd := exec.Command(tool(a.t, args[0]), args[1:]...)
	cmd.Dir, cmd.Env = a.dir, a.env
	return cmd
}

// start runs a process, and its children, until stop or the end of the test.
func (a *application) start(args ...string) (stop func()) {
	log, err := os.CreateTemp(a.dir, "*.log")
	if err != nil {
		a.t.Fatal(err)
	}
	defer log.Close()
	cmd := a.command(args...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		a.t.Fatal(err)
	}
	stop = sync.OnceFunc(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
	})
	a.t.Cleanup(func() {
		stop()
		if a.t.Failed() {
			a.t.Logf("the last lines of %.60s:\n%s", strings.Join(args, " "), proc.Tail(log.Name(), 12))
		}
	})
	return stop
}

// supervise starts a process again whenever it ends, as systemd would, and adds "quit PID" to the ledger. Some workers
// quit at any error that they do not know, such as TRYAGAIN.
func (a *application) supervise(args ...string) (stop func()) {
	const loop = `while :; do "$@" & wait $!; echo "quit $!" >>"$LEDGER"; sleep 1; done`
	return a.start(append([]string{"sh", "-c", loop, "sh", tool(a.t, args[0])}, args[1:]...)...)
}

func (a *application) ledgerFile() string { return filepath.Join(a.dir, "ledger") }

// jobs returns the numbers of those with an event, in order.
func (a *application) jobs(event string) []int {
	text, _ := os.ReadFile(a.ledgerFile()) // it is missing before the first job
	numbers := map[int]bool{}
	for line := range strings.Lines(string(text)) {
		if number, ok := strings.CutPrefix(line, event+" "); ok && strings.HasSuffix(line, "\n") {
			n, _ := strconv.Atoi(strings.TrimSpace(number))
			numbers[n] = true
		}
	}
	return slices.Sorted(maps.Keys(numbers))
}

func (a *application) last(event string) int { return slices.Max(append(a.jobs(event), 0)) }

// waiting returns the acknowledged jobs up to a number that have not run.
func (a *application) waiting(upTo int) []int {
	added, ran := a.jobs("added"), a.jobs("ran")
	return slices.DeleteFunc(added, func(n int) bool { return n > upTo || slices.Contains(ran, n) })
}

func (a *application) noteExposed() {
	if a.popsOnce {
		last := a.last("added")
		a.exposed = append(append(a.exposed, a.waiting(last)...), last+1)
	}
}

// awaitNewJobs waits until each application has run a job that it began to add after now.
func awaitNewJobs(t *testing.T, after string, all []*application) {
	t.Helper()
	begin, want, took := time.Now(), map[*application]int{}, map[string]time.Duration{}
	for _, a := range all {
		want[a] = max(a.last("added"), a.last("ran")) + 2
	}
	eventually(t, 2*time.Minute, "jobs after "+after, func() error {
		for a, n := range want {
			if a.last("ran") >= n {
				took[a.name] = time.Since(begin).Round(100 * time.Millisecond)
				delete(want, a)
			}
		}
		if len(want) > 0 {
			return fmt.Errorf("only these go on: %v", took)
		}
		return nil
	})
	t.Logf("after %s: %v", after, took)
}

func (a *application) checkNoJobIsLost(killedRouters int) {
	last := a.last("added")
	eventually(a.t, 3*time.Minute, "the jobs of "+a.name, func() error { return a.findLoss(last, killedRouters) })
	a.t.Logf("%s: %d acknowledged jobs; lost with a reply to BRPOP: %v", a.name, len(a.jobs("added")), a.waiting(last))
}

// findLoss allows one exposed job to be missing for each killed router.
func (a *application) findLoss(upTo, killedRouters int) error {
	lost := a.waiting(upTo)
	if len(lost) > killedRouters || slices.ContainsFunc(lost, func(n int) bool { return !slices.Contains(a.exposed, n) }) {
		return fmt.Errorf("safety violation: the acknowledged jobs %v did not run", lost)
	}
	return nil
}

func TestTheLedgerOfAnApplicationShowsALostJob(t *testing.T) {
	a := &application{dir: t.TempDir()}
	if err := os.WriteFile(a.ledgerFile(), []byte("added 1\nran 1\nadded 2\nadded 3\nran 3\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	a.noteExposed()
	if a.findLoss(1, 1) != nil || a.findLoss(3, 1) == nil {
		t.Errorf("job 2 is lost, and the check finds %v", a.waiting(3))
	}
}

// checkCacheClear expects that clearing database 1 leaves the queues in database 0.
func (c *sentinelCluster) checkCacheClear(laravel *application) {
	ctx, queues, cache := c.t.Context(), c.clientOf(laravel, 0), c.clientOf(laravel, 1)
	if n, err := cache.DBSize(ctx).Result(); int(n) < len(laravel.jobs("added")) {
		c.t.Errorf("the cache has only %d keys: %v", n, err)
	}
	if out, err := laravel.command("php", "laravel/artisan", "cache:clear").CombinedOutput(); err != nil {
		c.t.Errorf("cache:clear: %v\n%s", err, out)
	}
	if n, err := cache.DBSize(ctx).Result(); n != 0 || err != nil {
		c.t.Errorf("after cache:clear the cache has %d keys: %v", n, err)
	}
	if n, err := queues.LLen(ctx, "queues:idle").Result(); n == 0 {
		c.t.Errorf("after cache:clear the idle queue is empty: %v", err)
	}
}
