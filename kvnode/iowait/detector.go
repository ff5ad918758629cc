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

// Detector notices when the engine's reads or syncs often wait for the disk. Each waiting call occupies a Go
// processor, so the Detector then raises GOMAXPROCS.
//
// A Detector is safe for concurrent use. A nil Detector is valid and measures nothing. Simulated stores use a nil
// Detector.
type Detector struct {
	callKind
	boost bool // if false, the Detector measures but never raises GOMAXPROCS
	calls atomic.Uint32
	waits atomic.Int64 // how many of 1,000 recent calls waited for the disk
	slow  atomic.Bool  // true while many calls wait for the disk; changed under mu

	mu      sync.Mutex
	changed time.Time // when d.slow last changed; guarded by mu
}

// callKind holds the parameters for detecting that engine calls wait for the disk. Reads have one set of parameters,
// and syncs another.
type callKind struct {
	// procs is how much GOMAXPROCS is raised while many of the engine's reads or syncs wait for the disk. A read or
	// sync counts as waiting if it blocks for at least longWait.
	procs    int
	longWait time.Duration
	// sumsWaits says how to judge an engine call that blocks several times. If it is true, the call counts as slow
	// when its total wait reaches longWait. If it is false, the average wait must reach longWait. Syncs use the
	// total, because a sync waits first for the data and then for the file system's metadata.
	sumsWaits bool
	// sampleEvery says how often to measure the wait for the disk: once in this many engine calls. A measurement
	// takes about 20 us, which is too much for every call.
	sampleEvery uint32
}

// ForSyncs returns a Detector that notices when the engine's synced commits wait for the disk. The Detector raises
// GOMAXPROCS only if boost is true.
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

// Close lowers GOMAXPROCS again if the Detector has raised it. Call it after the last call of Measure.
func (d *Detector) Close() {
	if d != nil {
		d.setSlow(false, 0)
	}
}

// BatchSize returns how many of n queued reads one reader goroutine should take. Normally that is the given limit.
// While the disk is slow it may be fewer, so that several readers share the reads and wait for the disk in parallel.
func (d *Detector) BatchSize(n, limit int) int {
	if d == nil || !d.slow.Load() {
		return limit
	}
	return min(limit, (n+DiskReads-1)/DiskReads)
}

// Measure runs an engine call. For one call in every sampleEvery, it also measures whether the call waited for the
// disk.
func (d *Detector) Measure(call func()) {
	if d == nil || d.calls.Add(1)%d.sampleEvery != 0 {
		call()
		return
	}
	waits, waited, _ := measure(call)
	if waits > 0 && !d.sumsWaits {
		waited /= time.Duration(waits)
	}
	d.observe(waits > 0 && waited >= d.longWait)
}

// Asleep runs a call, and returns for how long it neither ran nor waited for a core. That is all of its time if the kernel
// does not say. It costs some 20 microseconds.
func Asleep(call func()) time.Duration {
	waits, waited, known := measure(call)
	if known && waits == 0 {
		return 0
	}
	return max(waited, 0)
}

// measure returns how often a call has lost its core, and how long it has slept.
func measure(call func()) (waits int64, waited time.Duration, known bool) {
	runtime.LockOSThread() // the kernel counts CPU time per thread, so stay on this one
	defer runtime.UnlockOSThread()
	stat := openThreadStat()
	defer stat.close()
	began, before := time.Now(), stat.read()
	call()
	took, after := time.Since(began), stat.read()
	return after.slices - before.slices, took - (after.busy - before.busy), after.slices > 0
}

// observe records whether a measured call waited for the disk, in a moving average over about sixteen calls. A race
// can lose one measurement, which is harmless.
func (d *Detector) observe(waited bool) {
	mean := d.waits.Load() * 15 / 16
	if waited {
		mean += 1000 / 16
	}
	d.waits.Store(mean)
	if slow := d.slow.Load(); (slow && mean < fewWaits) || (!slow && mean > manyWaits) {
		d.setSlow(!slow, minSwitchInterval)
	}
}

// setSlow records whether the disk is slow. It raises GOMAXPROCS when the disk becomes slow, and lowers it again when
// the disk recovers. It does nothing if the last change was less than minAge ago.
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

// threadTimes holds a thread's scheduler statistics. "busy" is how long the thread was running or runnable. "slices"
// is how often it was scheduled.
//
// The rest of the elapsed time counts as waiting for the disk. This includes waits for the engine's locks, but for a
// read those waits are short.
type threadTimes struct {
	busy   time.Duration
	slices int64
}

// threadStat is the file descriptor of /proc/thread-self/schedstat, which has a thread's scheduler statistics. It is
// -1 if the file could not be opened. A raw descriptor needs fewer system calls than an os.File.
type threadStat int

func openThreadStat() threadStat {
	fd, err := unix.Open("/proc/thread-self/schedstat", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1
	}
	return threadStat(fd)
}

func (s threadStat) close() { _ = unix.Close(int(s)) } // the file was only read, so errors do not matter

// read returns how long the thread has been running or runnable, and how often it was scheduled. It returns zeros if
// the kernel does not provide these statistics.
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
