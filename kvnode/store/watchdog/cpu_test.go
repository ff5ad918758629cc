package watchdog

import (
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

// busyLoop returns a watchdog with a step that never ends, in a process that computes.
func busyLoop(t *testing.T, kind Kind) *Watchdog {
	if _, err := os.ReadFile("/proc/self/syscall"); err != nil {
		t.Skip("needs a kernel that provides /proc/self/syscall")
	}
	var done atomic.Bool
	var loop sync.WaitGroup
	loop.Go(func() {
		for !done.Load() {
			runtime.Gosched()
		}
	})
	t.Cleanup(func() {
		done.Store(true)
		loop.Wait()
	})
	d, step := New(Config{OwnsProcess: true}), &Step{}
	d.Watch(step, kind, "the work")
	step.Begin()
	return d
}

func TestWorkThatComputesOrLacksACoreIsNoHungDisk(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for _, procs := range []int{2, 1} { // With one processor, the work does not run while the watchdog does.
		runtime.GOMAXPROCS(procs)
		for _, kind := range []Kind{Mixed, Read, ForegroundWrite} {
			d := busyLoop(t, kind)
			for range 2 * hungChecks {
				d.Check()
			}
			if d.Verdict() != Good || d.Warning() == Hung {
				t.Errorf("%d processors, kind %d: the verdict is %v, and the warning %v", procs, kind, d.Verdict(), d.Warning())
			}
		}
	}
}

// A read of an empty pipe stands in for any call that a disk does not answer.
func TestAHungDiskIsFoundWhileOtherWorkComputes(t *testing.T) {
	d := busyLoop(t, Mixed)
	var pipe [2]int
	if err := syscall.Pipe(pipe[:]); err != nil {
		t.Fatal(err)
	}
	var reader sync.WaitGroup
	reader.Go(func() { syscall.Read(pipe[0], make([]byte, 1)) })
	defer syscall.Close(pipe[0])
	defer reader.Wait()
	defer syscall.Close(pipe[1])
	waittest.Until(t, "the disk to count as hung", func() bool {
		for range hungChecks {
			d.Check()
		}
		return d.Verdict() == Hung
	})
}
