package iowait

import (
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/process/sched"
)

// Detector samples one kind of engine call, and raises GOMAXPROCS while many of the calls wait for the disk. It is
// safe for concurrent use. A nil Detector, which a store has in the simulator, only runs the calls.
type Detector struct {
	callKind
	boost bool // if false, the Detector measures but never raises GOMAXPROCS
	calls atomic.Uint32
	waits atomic.Int64 // how many of 1,000 recent calls waited for the disk
	slow  atomic.Bool  // true while many calls wait for the disk; changed under mu

	mu      sync.Mutex
	changed time.Time // when the field slow last changed; guarded by the mutex
}

// callKind describes one kind of call.
type callKind struct {
	// procs is added to GOMAXPROCS while many calls wait for the disk. The field longWait is the shortest wait that
	// counts.
	procs    int
	longWait time.Duration
	// sumsWaits says that the waits within one call are added up instead of averaged. A sync needs this, because it
	// waits first for the data and then for the file system's journal.
	sumsWaits bool
	// sampleEvery says that one in this many calls is measured. A measurement costs about 20 us.
	sampleEvery uint32
}

// ForSyncs returns a detector for synced commits. The detector raises GOMAXPROCS only if the argument is true.
func ForSyncs(boost bool) *Detector {
	return &Detector{callKind: callKind{procs: 1, longWait: longSyncWait, sumsWaits: true, sampleEvery: sampleSyncEvery}, boost: boost}
}

// ForReads returns a detector for reads, and registers the detector's metric. If the argument boost is false, the
// detector measures but never raises GOMAXPROCS.
func ForReads(r prometheus.Registerer, boost bool) *Detector {
	d := &Detector{callKind: callKind{procs: DiskReads, longWait: longReadWait, sampleEvery: sampleReadEvery}, boost: boost}
	promauto.With(r).NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "miruvor", Subsystem: "store", Name: "reads_waiting_ratio",
		Help: "Share of recent engine reads that waited for the disk. Above 0.2, read concurrency is raised.",
	}, func() float64 { return float64(d.waits.Load()) / 1000 })
	return d
}

// Close undoes any increase of GOMAXPROCS. Call it after the last call of Measure.
func (d *Detector) Close() {
	if d != nil {
		d.setSlow(false, 0)
	}
}

// BatchSize returns how many of n queued reads one reader should take. The result does not exceed the limit.
func (d *Detector) BatchSize(n, limit int) int {
	if d == nil || !d.slow.Load() {
		return limit
	}
	return min(limit, (n+DiskReads-1)/DiskReads)
}

// Measure runs an engine call and samples whether it waited.
func (d *Detector) Measure(call func()) {
	if d == nil || d.calls.Add(1)%d.sampleEvery != 0 {
		call()
		return
	}
	runtime.LockOSThread() // the times are per thread
	stat := openThreadStat()
	began, before := time.Now(), stat.read()
	call()
	took, after := time.Since(began), stat.read()
	stat.close()
	runtime.UnlockOSThread()
	waits, waited := after.slices-before.slices, took-(after.busy-before.busy)
	if waits > 0 && !d.sumsWaits {
		waited /= time.Duration(waits)
	}
	d.observe(waits > 0 && waited >= d.longWait)
}

// observe adds a sample to a moving average over about sixteen samples. Concurrent calls may lose a sample, which is
// harmless.
func (d *Detector) observe(waited bool) {
	mean := d.waits.Load() * 15 / 16
	if waited {
		mean += 1000 / 16
	}
	d.waits.Store(mean)
	if slow := d.slow.Load(); slow && mean < fewWaits || !slow && mean > manyWaits {
		d.setSlow(!slow, minSwitchInterval)
	}
}

// setSlow raises GOMAXPROCS if its first argument is true, and otherwise undoes the raise. It does nothing if the
// last change was less than the given duration ago.
func (d *Detector) setSlow(slow bool, minAge time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.boost || d.slow.Load() == slow || time.Since(d.changed) < minAge {
		return
	}
	d.slow.Store(slow)
	d.changed = time.Now()
	more := d.procs
	if !slow {
		more = -d.procs
	}
	sched.AddProcs(more)
}

// threadTimes counts a thread's time slices, and the time for which the thread was running or runnable. All other
// time counts as waiting for the disk, because engines hold no lock for long while they read.
type threadTimes struct {
	busy   time.Duration
	slices int64
}

// threadStat is the descriptor of the file with a thread's times, or -1. An os.File would take
// several more system calls.
type threadStat int

func openThreadStat() threadStat {
	fd, err := unix.Open("/proc/thread-self/schedstat", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1
	}
	return threadStat(fd)
}

func (s threadStat) close() { _ = unix.Close(int(s)) } // nothing was written

// read returns the thread's times, or zero if the kernel does not count them.
func (s threadStat) read() (t threadTimes) {
	var buffer [64]byte
	n, err := unix.Pread(int(s), buffer[:], 0)
	if err != nil {
		return t
	}
	text := buffer[:n]
	var ran, queued time.Duration
	if _, err := fmt.Sscan(string(text), &ran, &queued, &t.slices); err != nil {
		return threadTimes{}
	}
	t.busy = ran + queued
	return t
}
