package store

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/disk/stuckio"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// addSteps adds steps that follow each other, each of which is seen by the given number of checks.
func (e *diskEvidence) addSteps(kind stepKind, steps int, checks int64) {
	for range steps {
		for age := range checks {
			var ages [stepKinds]int64
			ages[kind] = age
			e.add(ages)
		}
	}
}

func TestVerdictsAndWarningsOfTheWatchdog(t *testing.T) {
	for name, c := range map[string]struct {
		kind             stepKind
		steps            int
		checks           int64
		verdict, warning peerpb.DiskState
	}{
		"writes of 100 ms":           {foregroundWrite, 100, 2, diskGood, diskGood},
		"a few writes of 200 ms":     {foregroundWrite, 5, 4, diskGood, diskSlow},
		"writes of 200 ms for 3 s":   {foregroundWrite, 15, 4, diskSlow, diskSlow},
		"background syncs of 200 ms": {backgroundWrite, 100, 4, diskGood, diskSlow},
		"long computations":          {mixedStep, 100, 15, diskGood, diskGood},
		"one write of 2 s":           {foregroundWrite, 1, 40, diskGood, diskHung},
		"one sync of 3 s":            {backgroundWrite, 1, 60, diskHung, diskHung},
		"one read of 3 s":            {readStep, 1, 60, diskHung, diskHung},
	} {
		var e diskEvidence
		e.addSteps(c.kind, c.steps, c.checks)
		if e.verdict.state() != c.verdict || e.warning.state() != c.warning {
			t.Errorf("%s: verdict %v, warning %v", name, e.verdict.state(), e.warning.state())
		}
		e.addSteps(c.kind, slowWarningLasts, 1)
		if e != (diskEvidence{}) {
			t.Errorf("%s: the disk has recovered, and %+v remains", name, e)
		}
	}
}

// Otherwise leaders would circle among stores whose disks are all slow.
func TestADiskNeverLooksWorseThanItsTwinHalfASecondApart(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var history []diskEvidence
		var e diskEvidence
		for range 10 {
			kind := stepKind(rapid.IntRange(0, int(stepKinds)-1).Draw(t, "kind"))
			checks := rapid.Int64Range(1, 80).Draw(t, "checks")
			for n := range rapid.Int64Range(1, 300).Draw(t, "length") {
				var ages [stepKinds]int64
				ages[kind] = n % checks
				e.add(ages)
				history = append(history, e)
			}
		}
		for i := 10; i < len(history); i++ {
			a, b := history[i-10], history[i]
			if a.verdict.state() > b.warning.state() || b.verdict.state() > a.warning.state() {
				t.Fatalf("at check %d: %+v and %+v", i, a, b)
			}
		}
	})
}

func TestASlowDiskIsAProblemEvenIfAllAreSlow(t *testing.T) {
	s := &Store{watchdog: &watchdog{}}
	s.watchdog.status.Store(&diskStatus{verdict: diskSlow})
	for outclassed, want := range map[bool]string{true: pdpb.ProblemDiskSlow, false: pdpb.ProblemWritesSlow} {
		s.watchdog.outclassed.Store(outclassed)
		if got := s.DiskProblem().GetKind(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// hangingDisk is an engine whose calls wait while their lock is held.
type hangingDisk struct {
	engine.Engine
	locks   map[string]*sync.RWMutex
	retries atomic.Int64
}

func (d *hangingDisk) Commit(b engine.Batch, sync bool) error {
	d.locks["write"].RLock()
	defer d.locks["write"].RUnlock()
	return d.Engine.Commit(b, sync)
}

func (d *hangingDisk) Sync() error {
	d.locks["sync"].RLock()
	defer d.locks["sync"].RUnlock()
	return d.Engine.Sync()
}

func (d *hangingDisk) View(s engine.Space) (engine.View, error) {
	view, err := d.Engine.View(s)
	return hangingView{view, d.locks["read"]}, err
}

type hangingView struct {
	engine.View
	lock *sync.RWMutex
}

func (v hangingView) GetMany(keys [][]byte, found func(int, []byte, bool)) error {
	v.lock.RLock()
	defer v.lock.RUnlock()
	return v.View.GetMany(keys, found)
}

// handle stands in for a write to the log.
func (d *hangingDisk) handle(*worker) {
	d.locks["worker"].RLock()
	defer d.locks["worker"].RUnlock()
}

func TestAStoreWithAHungDiskLeavesItsRequestsToOthers(t *testing.T) {
	for _, hangs := range []string{"write", "sync", "read", "worker"} {
		t.Run(hangs, func(t *testing.T) {
			t.Parallel()
			var disks [4]hangingDisk
			c := newClusterWith(t, 1, func(c *cluster) {
				c.config = func(cfg *Config) {
					d := &disks[cfg.Store]
					d.Engine, d.locks = cfg.Engine, map[string]*sync.RWMutex{"write": {}, "sync": {}, "read": {}, "worker": {}}
					cfg.Engine, cfg.RetryRequests = d, func() { d.retries.Add(1) }
				}
			})
			c.write(2)
			id := c.leader()
			s, disk := c.stores[id], &disks[id]
			disk.locks[hangs].Lock()
			resume := sync.OnceFunc(disk.locks[hangs].Unlock)
			defer resume()
			s.workerOf(1).inbox.post(disk)

			var refused atomic.Bool
			note := func(_ *Request, r *kvpb.Response) {
				refused.Store(r.GetError().GetReason() == kvpb.Reason_REASON_NOT_READY)
			}
			c.eventually("it refuses requests", func() bool {
				if refused.Load() {
					return true
				}
				get := getCall("k")
				get.GetGet().Stale = &kvpb.Stale{MaxAgeMs: 3_600_000} // it is served even if the leader has changed
				for _, call := range []*kvpb.Request{putCall("k", "v"), get} {
					call.Target = &kvpb.Target{Shard: 1, Epoch: &metapb.Epoch{Generation: 1, Version: 1}}
					s.Submit(&Request{Call: call, Respond: note})
				}
				return false
			})
			c.eventually("routers retry", func() bool { return disk.retries.Load() > 0 })
			c.eventually("it names the problem", func() bool { return s.DiskProblem().GetKind() == pdpb.ProblemDiskHung })
			c.eventually("another store takes writes", func() bool { return c.call(c.leaderBut(id), 1, putCall("k", "w")).GetError() == nil })

			resume()
			c.eventually("the hang has ended", func() bool { return s.watchdog.verdict() != diskHung })
			c.awaitSameApplied()
		})
	}
}

func BenchmarkWatchedStep(b *testing.B) {
	var s watchedStep
	for b.Loop() {
		s.begin()
		s.end()
	}
}

// A read of an empty pipe stands in for a compaction or a snapshot whose disk does not answer.
func TestStuckBackgroundWorkIsAHungDisk(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "000007.sst")
	if err := syscall.Mkfifo(file, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := os.ReadFile("/proc/self/syscall"); err != nil {
		t.Skip(err)
	}
	fd, err := syscall.Open(file, syscall.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(fd)
	s := &Store{}
	s.watchdog = &watchdog{store: s, background: backgroundWatch{detector: stuckio.New(dir)}, hangs: prometheus.NewCounter(prometheus.CounterOpts{})}
	s.watchdog.status.Store(&diskStatus{})
	var reader sync.WaitGroup
	reader.Go(func() { syscall.Read(fd, make([]byte, 1)) })

	checks := 0
	for deadline := time.Now().Add(10 * time.Second); s.DiskProblem() == nil && time.Now().Before(deadline); checks++ {
		s.watchdog.check()
	}
	if p := s.DiskProblem(); p.GetKind() != pdpb.ProblemDiskHung || !strings.Contains(p.What, "000007.sst") || checks < 2*hungChecks {
		t.Errorf("after %d checks: %v", checks, p)
	}

	syscall.Write(fd, []byte{0})
	reader.Wait()
	for range slowVerdictLasts {
		s.watchdog.check()
	}
	if p := s.DiskProblem(); p != nil {
		t.Errorf("after the read: %v", p)
	}
}
