package iowait

import (
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

// While reads wait for the disk, the store adds processors and shrinks read batches. Both
// revert afterwards.
func TestDiskBoundReadsRunInParallel(t *testing.T) {
	stat := openThreadStat()
	defer stat.close()
	if stat.read() == (threadTimes{}) {
		t.Skip("needs a kernel that counts the times of threads (CONFIG_SCHED_INFO)")
	}
	const limit = 128
	d, before := ForReads(nil, true), runtime.GOMAXPROCS(0)
	watch := func(calls int, nanoseconds int64) {
		for range calls {
			d.calls.Store(sampleReadEvery - 1) // this one is looked at
			d.Measure(func() {
				if nanoseconds > 0 {
					_ = unix.Nanosleep(&unix.Timespec{Nsec: nanoseconds}, nil) // as a disk has a thread wait
				}
			})
		}
	}
	// The kernel may preempt any one call, which then does not count as it should.
	watchUntil := func(slow bool, wait time.Duration) {
		waittest.Until(t, "the detector notices how the reads wait", func() bool {
			watch(8, wait.Nanoseconds())
			return d.slow.Load() == slow
		})
	}
	watchUntil(true, 2*longReadWait)
	if got := runtime.GOMAXPROCS(0); got != before+DiskReads || d.BatchSize(3*DiskReads, limit) != 3 {
		t.Errorf("reads wait: %d processors instead of %d, a reader takes %d", got, before+DiskReads, d.BatchSize(3*DiskReads, limit))
	}
	if d.changed.IsZero() {
		t.Error("the time of the change was not noted")
	}
	d.changed = time.Now().Add(time.Hour) // it stays recent
	if watch(100, 0); d.BatchSize(1, limit) != 1 {
		t.Error("it changed its mind at once")
	}
	d.changed = time.Time{} // long ago
	if watchUntil(false, 0); runtime.GOMAXPROCS(0) != before || d.BatchSize(1, limit) != limit {
		t.Errorf("nothing waits: %d processors instead of %d", runtime.GOMAXPROCS(0), before)
	}
	d.changed = time.Time{}
	watchUntil(true, 2*longReadWait)
	if d.Close(); runtime.GOMAXPROCS(0) != before {
		t.Errorf("it kept processors: %d instead of %d", runtime.GOMAXPROCS(0), before)
	}
}

func TestWithoutReadBoostWaitsAreOnlyMeasured(t *testing.T) {
	d, before := ForReads(nil, false), runtime.GOMAXPROCS(0)
	defer d.Close()
	for range 8 {
		d.observe(true)
	}
	if got := runtime.GOMAXPROCS(0); got != before || d.waits.Load() <= manyWaits {
		t.Errorf("GOMAXPROCS went from %d to %d; %d of 1000 reads waited", before, got, d.waits.Load())
	}
}
