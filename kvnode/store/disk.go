package store

import (
	"fmt"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/miruvor/miruvor/internal/sched"
)

// disk has reads that wait for the disk wait side by side. A call into the engine
// holds one of Go's processors as long as it takes, so that otherwise each core
// could wait for one read at a time, and disks are fast only when they are asked
// for many. While reads wait, this process has more processors, and each reader
// takes few reads at a time. Where nothing waits that would cost a quarter more
// CPU (scripts/bench-runtime measures the gain).
//
// Nil is the disk of readers that are moved by hand: nothing waits for it.
type disk struct {
	boost bool // false: only measure
	calls atomic.Uint32
	waits atomic.Int64 // of a thousand of the latest calls, so many waited
	slow  atomic.Bool  // reads wait; changed under mu

	mu      sync.Mutex
	changed time.Time // when slow was, under mu
}

const (
	// diskReads is for how many reads the disk is asked at once.
	diskReads = 16
	// watched is how many calls there are for one that is looked at, which takes
	// about 20 us.
	watched = 128
	// Reads wait from manyWaits of a thousand calls on, until it is fewWaits.
	manyWaits, fewWaits = 200, 20
	// longWait is what a wait takes that is worth it: a fast disk takes less.
	longWait = 200 * time.Microsecond
	// To change the number of processors stops all of them for a moment, so it
	// stays as it is for so long.
	diskMood = time.Second
)

func newDisk(r prometheus.Registerer, boost bool) *disk {
	d := &disk{boost: boost}
	promauto.With(r).NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "miruvor", Subsystem: "store", Name: "reads_waiting_ratio",
		Help: "How many of the latest calls to read waited for the disk; from 0.2 on more are made at once.",
	}, func() float64 { return float64(d.waits.Load()) / 1000 })
	return d
}

// close gives the processors back. It must come after the last read.
func (d *disk) close() {
	if d != nil {
		d.turn(false, 0)
	}
}

// share is how many of n reads one reader takes.
func (d *disk) share(n int) int {
	if d == nil || !d.slow.Load() {
		return maxReadBatch
	}
	return min(maxReadBatch, (n+diskReads-1)/diskReads)
}

// watch makes a call into the engine, and notes of some whether they waited.
func (d *disk) watch(call func()) {
	if d == nil || d.calls.Add(1)%watched != 0 {
		call()
		return
	}
	runtime.LockOSThread() // whose times they are
	began, before := time.Now(), timesOfThread()
	call()
	took, after := time.Since(began), timesOfThread()
	runtime.UnlockOSThread()
	waits, waited := after.turns-before.turns, took-(after.busy-before.busy)
	d.note(waits > 0 && waited/time.Duration(waits) >= longWait)
}

// note keeps a mean over some sixteen of them. Of two at the same time one may be
// lost: there are more.
func (d *disk) note(waited bool) {
	mean := d.waits.Load() * 15 / 16
	if waited {
		mean += 1000 / 16
	}
	d.waits.Store(mean)
	if slow := d.slow.Load(); slow && mean < fewWaits || !slow && mean > manyWaits {
		d.turn(!slow, diskMood)
	}
}

// turn begins or ends the time in which reads wait, unless less than rest has
// passed since it was changed.
func (d *disk) turn(slow bool, rest time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.boost || d.slow.Load() == slow || time.Since(d.changed) < rest {
		return
	}
	d.slow.Store(slow)
	d.changed = time.Now()
	more := diskReads
	if !slow {
		more = -diskReads
	}
	sched.AddProcs(more)
}

// times of a thread: how often it was given a core, and for how long it had one or
// stood in the queue for one. Between its turns it waits, and as engines hold no
// lock for long while they read, it is for the disk.
type times struct {
	busy  time.Duration
	turns int64
}

// timesOfThread are zero where the kernel does not count them.
func timesOfThread() (t times) {
	text, err := os.ReadFile("/proc/thread-self/schedstat")
	if err != nil {
		return t
	}
	var ran, queued time.Duration
	if _, err := fmt.Sscan(string(text), &ran, &queued, &t.turns); err != nil {
		return times{}
	}
	t.busy = ran + queued
	return t
}
