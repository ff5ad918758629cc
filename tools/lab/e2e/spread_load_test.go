package e2e

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/coord"
	"github.com/miruvor/miruvor/tools/internal/bullmq"
)

// shopScene is a primary with three stores, two routers, a continuous backup and a standby, all with TLS and users.
type shopScene struct {
	*region
	spare     *region
	routers   []*process
	ca, token string
	// patience bounds a step that moves all data.
	patience time.Duration

	stock contents
	load  *shopLoad
	jobs  *bullmq.Ledger
}

// E2E_SPREAD_SIZE, such as 2GB, sets the size of the namespace. The test needs about 12 times as much disk space.
func TestEndToEndANamespaceIsSpreadUnderCheckedLoad(t *testing.T) {
	skipIfShort(t)
	size, err := humanize.ParseBytes(cmp.Or(os.Getenv("E2E_SPREAD_SIZE"), "8MB"))
	if err != nil {
		t.Fatalf("E2E_SPREAD_SIZE: %v", err)
	}
	s := startShopScene(t, size)
	a, b := s.openAt(s.routers[0]), s.openAt(s.routers[1])
	a.fill(int(size))
	stock, versions := a.scan(shopStock)
	t.Logf("the namespace has %s in %d keys", humanize.Bytes(size), len(stock))
	s.startBackupAndStandby()

	stopJobs := s.startJobs()
	s.stock, s.load = stock, startShopLoad(t, a, b)
	held, err := coord.NewMutex(a.kv, "held", coord.Options{TTL: time.Minute}).Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer held.Release(t.Context())
	before := s.awaitSavedProgress()
	reached, cleaning := s.spread()
	s.awaitSavedProgress()
	if got, err := b.kv.Txn(t.Context(), client.Txn{If: []client.Comparison{held.Held()}}); !got.Succeeded || held.Err() != nil {
		t.Errorf("a lock has not outlasted the switch: %v, %v", err, held.Err())
	}
	s.load.stop()
	stopJobs()
	s.logPauses(reached)

	s.expectNoLowerVersion(versions, s.expectEnd(b))
	expectText(t, s.ctl("namespace", "show", "shop"), "serving", "spread", "pipelines   ordered", "1.0 TiB stored")
	after := s.awaitBackup()
	s.awaitStandby()
	// A scan over gigabytes of deleted keys can time out until they are compacted. The gate would refuse one of the old prefix alone.
	s.await("a scan of the old keys", func() error {
		got := miructl(t, "", s.router.addr, "kv", "scan", "--keys-only", "--prefix", "{")
		if got.out != "" {
			t.Fatalf("old keys are left: %.200s", got.out)
		}
		if got.code != 0 {
			t.Logf("repeating the scan: %s", got.err)
			return errors.New(got.err)
		}
		return nil
	})
	killAll(append(s.all(), s.follower, s.routers[1])...)

	s.spare.use().run("standby promote" + s.source())
	promoted := s.openAt(s.spare.router)
	s.expectNoLowerVersion(versions, s.expectEnd(promoted))
	if err := s.load.lock(t.Context(), promoted, promoted); err != nil {
		t.Errorf("the promoted standby: %v", err)
	}
	s.findPlantedFaults(promoted)
	killAll(s.spare.all()...)

	t.Setenv("MIRUVOR_PROFILE", "")
	t.Run("restore before", func(t *testing.T) { s.restore(t, before, before) })
	t.Run("restore while copying", func(t *testing.T) { s.restore(t, reached["cleared"], reached["sealed"]) })
	t.Run("restore while cleaning", func(t *testing.T) { s.restore(t, cleaning, cleaning) })
	t.Run("restore after", func(t *testing.T) {
		if err := s.jobs.Check(t.Context(), s.restore(t, after, after).redis); err != nil {
			t.Error(err)
		}
	})
}

func startShopScene(t *testing.T, size uint64) *shopScene {
	built(t, "miructl")
	tool(t, "npm")
	authority := tlstest.NewAuthority(t)
	start := func(stores, shards int) (*region, string) {
		c := console{planCluster(t, stores, shards, fewReplicas, "--memory=2GiB"), t.TempDir()}
		asNode := c.protect(authority)
		for _, p := range c.all() {
			p.replaceFlag("--log-level", "info")
		}
		if isStandby := stores == 1; isStandby {
			c.pd.spec.Args = append(c.pd.spec.Args, "--raft-log=disk")
			c.stores[0].logBesideData()
		}
		c.begin()
		return &region{followedCluster: &followedCluster{console: c, location: " " + c.dir + "/deltas"}}, asNode
	}
	spare, _ := start(1, 2)
	primary, asNode := start(3, 4)
	second := newRouter(t, primary.dir+"/router", primary.pd.addr)
	second.spec.Args = append(second.spec.Args, strings.Fields("--tls-require-role --tls-client-auth=optional"+asNode)...)
	second.start()
	primary.run("namespace create shop", "quota set --namespace shop --storage 1TiB", "user add shop --namespace shop --role readwrite --no-password")
	return &shopScene{
		region: primary, spare: spare, routers: []*process{primary.router, second}, ca: authority.CA(), token: primary.save("shop", "token create shop app"),
		patience: 3*time.Minute + time.Duration(size>>20)*time.Second, jobs: bullmq.NewLedger("jobs"),
	}
}

func (s *shopScene) openAt(router *process) *shopClients {
	encryption, err := tlsconfig.Files{CA: s.ca}.ClientConfig()
	if err != nil {
		s.t.Fatal(err)
	}
	return s.openShop(router, encryption, s.token)
}

func (s *shopScene) startBackupAndStandby() {
	recipient := s.save("recipient", "backup keygen @key")
	s.follower = s.startUnit("backup", "--users --every 1s --recipient "+recipient+s.location)
	s.awaitBackup()
	s.spare.standby = s.spare.startUnit("standby", s.source())
	s.awaitStandby()
}

func (s *shopScene) await(what string, holds func() error) {
	s.t.Helper()
	eventually(s.t, s.patience, what, func() error {
		time.Sleep(time.Second) // between two polls, because miructl costs CPU that the cluster needs
		return holds()
	})
}

// awaitBackup returns the time of a delta that is newer than the call.
func (s *shopScene) awaitBackup() time.Time {
	var listed struct{ Chains []struct{ To time.Time } }
	called := time.Now()
	s.await("a delta", func() error {
		got := miructl(s.t, "", s.router.addr, s.words("backup ls -o json"+s.location)...)
		if json.Unmarshal([]byte(got.out), &listed) == nil && len(listed.Chains) > 1 {
			s.t.Fatalf("the backup has a gap: %s", s.follower.logText())
		}
		if len(listed.Chains) == 0 || !listed.Chains[0].To.After(called) {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
	return listed.Chains[0].To
}

func (s *shopScene) awaitStandby() {
	mark := fresh()
	s.run("kv put mark " + mark)
	s.spare.use()
	defer s.use()
	s.await("the standby", func() error {
		if got := miructl(s.t, "", s.spare.router.addr, "kv", "get", "mark"); !strings.Contains(got.out, mark) {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
}

// awaitSavedProgress returns the time of a delta with further writes of every client.
func (s *shopScene) awaitSavedProgress() time.Time {
	ran := s.jobs.Ran()
	s.load.awaitProgress(s.t)
	eventually(s.t, 2*time.Minute, "BullMQ", func() error {
		if s.jobs.Ran() < ran+2 {
			return errors.New("no further jobs have run")
		}
		return nil
	})
	return s.awaitBackup()
}

func (s *shopScene) startJobs() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	s.t.Cleanup(cancel)
	programs, err := bullmq.Install(ctx, s.t.TempDir())
	checkInstalled(s.t, err)
	stopped, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		_, err := programs.Run(ctx, bullmq.Load{
			Mode: bullmq.AddAndWork, Addrs: []string{s.routers[0].redis, s.routers[1].redis}, Stop: stopped,
			Concurrency: 2, Pause: 200 * time.Millisecond, Token: s.token, CAFile: s.ca,
		}, s.jobs)
		ended <- err
	}()
	return func() {
		close(stopped)
		defer time.AfterFunc(3*time.Minute, cancel).Stop()
		if err := <-ended; err != nil {
			s.t.Fatal(err)
		}
		failed := s.jobs.Errors
		s.t.Logf("BullMQ: %d jobs, %d ran again, %d calls failed %q", s.jobs.Added(), s.jobs.Repeats(), len(failed), failed[:min(3, len(failed))])
		if s.jobs.Repeats() > 0 && len(failed) == 0 {
			s.t.Error("safety violation: jobs ran again although no call failed")
		}
	}
}

// spread returns when each step was last reached, and the time of a delta after the commit. It stops the command on
// either side of the switch, so that even a small namespace has deltas there.
func (s *shopScene) spread() (reached map[string]time.Time, cleaning time.Time) {
	ctx, cancel := context.WithTimeout(s.t.Context(), s.patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, built(s.t, "miructl"), "namespace", "spread", "shop", "--verbose", "--timeout=1m", "--endpoints", s.router.addr)
	out, err := cmd.StdoutPipe()
	cmd.Stderr = cmd.Stdout
	if err := cmp.Or(err, cmd.Start()); err != nil {
		s.t.Fatal(err)
	}
	reached = map[string]time.Time{}
	for lines, began := bufio.NewScanner(out), time.Now(); lines.Scan(); {
		step, _, _ := strings.Cut(lines.Text(), ": ")
		reached[step] = time.Now()
		s.t.Logf("%8.3f s: %s", time.Since(began).Seconds(), lines.Text())
		if step == "cleared" || step == "committed" {
			cmd.Process.Signal(syscall.SIGSTOP)
			cleaning = s.awaitSavedProgress()
			cmd.Process.Signal(syscall.SIGCONT)
		}
	}
	if err := cmd.Wait(); err != nil || reached["committed"].IsZero() {
		s.t.Fatalf("the namespace is not spread: %v", err)
	}
	return reached, cleaning
}

func (s *shopScene) logPauses(reached map[string]time.Time) {
	var longest time.Duration
	for _, c := range s.load.callers {
		pause := c.longestWait(reached["copied"], reached["committed"])
		longest = max(longest, pause)
		s.t.Logf("%s: %d steps; the longest took %v before the command, %v during it, and %v at the switch; %d failed %q", c.name, c.steps.Load(),
			c.longestWait(time.Time{}, reached["begun"]), c.longestWait(reached["begun"], reached["done"]), pause,
			len(c.failures), c.failures[:min(3, len(c.failures))])
	}
	s.t.Logf("the longest pause at the switch: %v", longest)
}

func (s *shopScene) expectEnd(c *shopClients) (versions map[string]uint64) {
	c.t.Helper()
	if err := s.jobs.Check(c.t.Context(), c.redis); err != nil {
		c.t.Error(err)
	}
	return s.expectAt(c, time.Now())
}

func (s *shopScene) expectAt(c *shopClients, at time.Time) (versions map[string]uint64) {
	c.t.Helper()
	stock, versions := c.scan(shopStock)
	if err := errors.Join(s.stock.compare(stock), s.load.checkAt(c, at)); err != nil {
		c.t.Error(err)
	}
	return versions
}

func (s *shopScene) expectNoLowerVersion(before, after map[string]uint64) {
	s.t.Helper()
	for key, version := range before {
		if after[key] < version {
			s.t.Fatalf("safety violation: the version of %s has fallen from %d to %d", key, version, after[key])
		}
	}
}

// findPlantedFaults loses a write, doubles one, tears a script, and brings a deleted key back.
func (s *shopScene) findPlantedFaults(c *shopClients) {
	ctx, counter := s.t.Context(), s.load.counters[0]
	unknown := counter.now.most - counter.now.least
	for _, fault := range []struct{ plant, undo []any }{
		{[]any{"decrby", counter.key, unknown + 1}, []any{"incrby", counter.key, unknown + 1}},
		{[]any{"incrby", counter.key, unknown + 1}, []any{"decrby", counter.key, unknown + 1}},
		{[]any{"srem", "orders/set", 1}, []any{"sadd", "orders/set", 1}},
		{[]any{"set", "newest/1", ""}, []any{"del", "newest/1"}},
	} {
		planted, found := c.redis.Do(ctx, fault.plant...).Err(), s.load.checkAt(c, time.Now())
		if err := errors.Join(planted, c.redis.Do(ctx, fault.undo...).Err()); err != nil || !errors.Is(found, errShopViolation) {
			s.t.Errorf("after %v the check returns %v: %v", fault.plant, found, err)
		}
	}
}

// restore checks the newest delta up to a time in a new cluster. That delta must not be older than "earliest".
func (s *shopScene) restore(t *testing.T, earliest, at time.Time) *shopClients {
	c := console{startCluster(t, 1, 2, fewReplicas, "--memory=2GiB"), t.TempDir()}
	var restored struct{ At time.Time }
	// It is incomplete because it leaves authentication off.
	const line = "backup restore -o json --timeout 1m --namespace shop --users --allow-incomplete --at "
	out := c.ctl(c.words(line + at.Format(time.RFC3339Nano) + s.source())...)
	if err := json.Unmarshal([]byte(out), &restored); err != nil || restored.At.Before(earliest) || restored.At.After(at) {
		t.Fatalf("want a delta from %v to %v: %v\n%s", earliest, at, err, out)
	}
	clients := c.openShop(c.router, nil, s.token)
	s.expectAt(clients, restored.At)
	has := func(prefix string) bool {
		return c.ctl("kv", "scan", "--keys-only", "--limit=1", "--prefix", prefix) != ""
	}
	if has("{") == has("__ns:") {
		t.Error("the restore has written both layouts")
	}
	return clients
}
