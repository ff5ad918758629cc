package e2e

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/tools/internal/bullmq"
)

const (
	// oldJobs are completed jobs that a queue has kept. The script that trims them uses over 20,000 undeclared keys.
	oldJobs = 4000
	// keptJobs is the retention of mixed.ts.
	keptJobs    = 100
	cachedPages = 3000
)

// spreadScene is a cluster in which each application has a namespace of its own.
type spreadScene struct {
	*sentinelCluster
	programs bullmq.Programs
	// shop runs BullMQ, and a cache with tags.
	shop *application
	// workers record their jobs in ledger files.
	workers []*application
}

// A mixed BullMQ queue runs before, during and after the spreading of its namespace, in which a leader is killed. A
// second queue then trims its old jobs, and a cache cleans a tag.
//
// E2E_APPLICATIONS adds Sidekiq and Laravel. It also trims, cleans and kills a leader in each of the three stages.
func TestEndToEndApplicationsOutlastASpreading(t *testing.T) {
	skipIfShort(t)
	tool(t, "npm")
	programs, err := bullmq.Install(t.Context(), t.TempDir())
	checkInstalled(t, err)
	s := &spreadScene{sentinelCluster: startSentinelCluster(t, 3, 1, "--sentinel-no-password"), programs: programs}
	s.shop = s.newApplication("shop")
	large := os.Getenv("E2E_APPLICATIONS") != ""
	stages := []string{"after"}
	if large {
		stages = []string{"before", "during", "after"}
	}
	for _, stage := range stages {
		s.completeOldJobs(stage)
		s.cachePages(stage)
	}

	stopProducers := func() {}
	if large {
		stopProducers = s.startWorkers()
	}
	steady := bullmq.NewLedger("steady")
	stop, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		ended <- s.runJobs(bullmq.Load{Mixed: true, Stop: stop, Pause: 400 * time.Millisecond}, steady)
	}()
	s.awaitProgress("the start", steady)
	if large {
		s.whileALeaderIsKilled(func() { s.trimAndClean("before") })
		s.awaitProgress("a leader's death", steady)
	}
	s.spread(func() {
		if large {
			s.trimAndClean("during")
		}
	})
	s.awaitProgress("the spreading", steady)
	if large {
		s.whileALeaderIsKilled(func() { s.trimAndClean("after") })
		s.awaitProgress("a leader's death", steady)
	} else {
		s.trimAndClean("after")
	}

	close(stop)
	stopProducers()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	for _, a := range s.workers {
		a.checkNoJobIsLost(0)
		a.checkNoJobRanTwice()
	}
	s.awaitHealthy()
}

func (s *spreadScene) startWorkers() (stopProducers func()) {
	sidekiq, laravel := s.newApplication("sidekiq"), s.newApplication("laravel")
	s.workers = []*application{sidekiq, laravel}
	sidekiq.start("sidekiq", "-r", "./with_sidekiq.rb", "-c", "1")
	laravel.env = append(laravel.env, "RETRY_AFTER=90") // Laravel's default, which outlasts an election
	laravel.supervise("php", "laravel/artisan", "queue:work", "--sleep=0")
	stopSidekiq, stopLaravel := sidekiq.start("ruby", "with_sidekiq.rb"), laravel.supervise("php", "laravel/artisan", "produce")
	return func() {
		stopSidekiq()
		stopLaravel()
	}
}

// runJobs fails unless each job runs once, and BullMQ reports no error.
func (s *spreadScene) runJobs(load bullmq.Load, ledger *bullmq.Ledger) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Minute)
	defer cancel()
	load.Mode, load.Addrs, load.Token, load.CAFile = bullmq.AddAndWork, []string{s.router.redis}, s.shop.token, s.authority.CA()
	if _, err := s.programs.Run(ctx, load, ledger); err != nil {
		return err
	}
	return ledger.CheckEachRanOnce()
}

func (s *spreadScene) completeOldJobs(queue string) {
	if err := s.runJobs(bullmq.Load{Jobs: oldJobs}, bullmq.NewLedger(queue)); err != nil {
		s.t.Fatal(err)
	}
}

// cachePages stores pages as Magento's cache does: each in a hash, with its ID in the set of its tag.
func (s *spreadScene) cachePages(tag string) {
	ctx := s.t.Context()
	if _, err := s.clientOf(s.shop, 1).Pipelined(ctx, func(p redis.Pipeliner) error {
		for i := range cachedPages {
			id := fmt.Sprint(tag, "-", i)
			p.HSet(ctx, "page:"+id, "html", strings.Repeat("h", 200), "tag", tag)
			p.SAdd(ctx, "tag:"+tag, id)
		}
		return nil
	}); err != nil {
		s.t.Fatal(err)
	}
}

// cleanTag declares neither the pages nor the set, like the script of Magento's cache.
const cleanTag = `local set, removed = 'tag:' .. KEYS[1], 0
for _, id in ipairs(redis.call('SUNION', set)) do removed = removed + redis.call('UNLINK', 'page:' .. id) end
redis.call('UNLINK', set)
return removed`

// trimAndClean turns on retention for the queue of a stage, and cleans the tag of that stage.
func (s *spreadScene) trimAndClean(stage string) {
	t, began, ledger := s.t, time.Now(), bullmq.NewLedger(stage)
	if err := s.runJobs(bullmq.Load{Mixed: true, Jobs: 10}, ledger); err != nil {
		t.Errorf("%s the spreading: %v", stage, err)
	}
	if kept, err := s.clientOf(s.shop, 0).ZCard(t.Context(), ledger.Key("completed")).Result(); kept != keptJobs {
		t.Errorf("%s the spreading, the queue keeps %d jobs: %v", stage, kept, err)
	}
	trimmed := time.Now()
	if removed, err := s.clientOf(s.shop, 1).Eval(t.Context(), cleanTag, []string{stage}).Int(); removed != cachedPages {
		t.Errorf("%s the spreading, the cache has removed %d pages: %v", stage, removed, err)
	}
	t.Logf("%s the spreading, the jobs took %v and the clean %v", stage, trimmed.Sub(began), time.Since(trimmed))
}

// whileALeaderIsKilled kills the leader of the shop's first shard, and starts it again after the work.
func (s *spreadScene) whileALeaderIsKilled(work func()) {
	leader := s.awaitLeaderOf("{__ns:shop__}")
	leader.kill()
	work()
	leader.start()
	s.awaitHealthy()
}

// spread spreads one namespace after the other. Once that of the shop has begun, it kills a leader and does the work.
func (s *spreadScene) spread(work func()) {
	var spreading sync.WaitGroup
	defer spreading.Wait()
	spreading.Go(func() {
		for _, a := range append([]*application{s.shop}, s.workers...) {
			cmd := exec.CommandContext(s.t.Context(), built(s.t, "miructl"), "namespace", "spread", a.name, "--yes", "--timeout=1m", "--endpoints", s.router.addr)
			if out, err := cmd.CombinedOutput(); err != nil {
				s.t.Errorf("spreading %s: %v\n%s", a.name, err, out)
			}
		}
	})
	eventually(s.t, 2*time.Minute, "the spreading to begin", func() error {
		if got := miructl(s.t, "", s.router.addr, "namespace", "show", "shop"); !strings.Contains(got.out, "spreading") {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
	s.whileALeaderIsKilled(func() {
		work()
		spreading.Wait()
	})
}

func (s *spreadScene) awaitProgress(after string, steady *bullmq.Ledger) {
	want := steady.Ran() + 20
	eventually(s.t, 2*time.Minute, "BullMQ after "+after, func() error {
		if steady.Ran() < want {
			return fmt.Errorf("%d jobs have run, want %d", steady.Ran(), want)
		}
		return nil
	})
	awaitNewJobs(s.t, after, s.workers)
}

func (a *application) checkNoJobRanTwice() {
	text, err := os.ReadFile(a.ledgerFile())
	if err != nil {
		a.t.Fatal(err)
	}
	if runs, jobs := bytes.Count(text, []byte("ran ")), len(a.jobs("ran")); runs > jobs {
		a.t.Errorf("%d jobs of %s ran %d times", jobs, a.name, runs)
	}
}
