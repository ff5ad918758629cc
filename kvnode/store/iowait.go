package store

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

// ioWaitDetector raises GOMAXPROCS while calls of the engine wait for the disk, because such a call
// holds a Go processor. Without waits, more processors would cost up to a quarter more CPU.
//
// For reads, one processor allows one disk read per core, but disks need deep queues. So each reader
// then also takes a small batch. On a slow disk that doubles the gets per second
// (scripts/bench-runtime read-boost).
//
// A sync would keep a store with one core from applying and reading. With syncs of 2 ms, one more processor
// halves the latency of a get beside writers of other keys (miruload durability --only zones).
//
// It is nil under a StepDriver.
type ioWaitDetector struct {
	ioBoost
	boost bool // false: only measure
	calls atomic.Uint32
	waits atomic.Int64 // per mille of recent calls that waited
	slow  atomic.Bool  // calls wait; changed under mu

	mu      sync.Mutex
	changed time.Time // last change of slow, under mu
}

// ioBoost describes one kind of call.
type ioBoost struct {
	// procs are added while many calls wait for longWait or more.
	procs    int
	longWait time.Duration
	// sumsWaits counts all waits of a call as one. A sync waits for the data, and then for the journal.
	sumsWaits bool
	// sampleEvery is the number of calls per sample, which costs about 20 us.
	sampleEvery uint32
}

func newSyncWaitDetector(boost bool) *ioWaitDetector {
	return &ioWaitDetector{ioBoost: ioBoost{procs: 1, longWait: longSyncWait, sumsWaits: true, sampleEvery: sampleSyncEvery}, boost: boost}
}

func newReadWaitDetector(r prometheus.Registerer, boost bool) *ioWaitDetector {
	d := &ioWaitDetector{ioBoost: ioBoost{procs: diskReads, longWait: longReadWait, sampleEvery: sampleReadEvery}, boost: boost}
	promauto.With(r).NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "miruvor", Subsystem: "store", Name: "reads_waiting_ratio",
		Help: "Share of recent engine reads that waited for the disk. Above 0.2, read concurrency is raised.",
	}, func() float64 { return float64(d.waits.Load()) / 1000 })
	return d
}

// close gives the processors back. It must come after the last call.
func (d *ioWaitDetector) close() {
	if d != nil {
		d.setSlow(false, 0)
	}
}

// batchSize is how many of n reads one reader takes.
func (d *ioWaitDetector) batchSize(n int) int {
	if d == nil || !d.slow.Load() {
		return maxReadBatch
	}
	return min(maxReadBatch, (n+diskReads-1)/diskReads)
}

// measure runs an engine call and samples whether it waited.
func (d *ioWaitDetector) measure(call func()) {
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

// observe averages about sixteen samples. Concurrent calls may lose one, harmlessly.
func (d *ioWaitDetector) observe(waited bool) {
	mean := d.waits.Load() * 15 / 16
	if waited {
		mean += 1000 / 16
	}
	d.waits.Store(mean)
	if slow := d.slow.Load(); slow && mean < fewWaits || !slow && mean > manyWaits {
		d.setSlow(!slow, minSwitchInterval)
	}
}

// setSlow switches the mode, unless the last switch was less than minAge ago.
func (d *ioWaitDetector) setSlow(slow bool, minAge time.Duration) {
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

// threadTimes counts a thread's time slices and its time running or runnable. The rest is disk
// wait, because engines hold no lock for long while they read.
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

// read returns zero where the kernel does not count the times.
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
