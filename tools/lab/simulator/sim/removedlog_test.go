package sim

import (
	"os"
	"testing"
)

// rewriteTimeout allows for a store's check of its files, once in 100 ticks, and for writing new ones.
const rewriteTimeout = 150 * tick

// Every store loses its log while it runs, and then all crash. No replica may need a new ID (R29b).
func TestLogsThatAreRemovedUnderRunningStoresSurviveACrash(t *testing.T) {
	onPlainWorlds(t, func(w *World) {
		for _, n := range w.nodes {
			if err := os.RemoveAll(n.dir); err != nil {
				w.fail("remove %s: %v", n.dir, err)
			}
		}
		w.advance(rewriteTimeout)
		for _, n := range w.nodes {
			if n.logOnDisk {
				w.powerCut(n)
			} else {
				n.crash()
			}
		}
		for _, n := range w.nodes {
			n.start()
		}
	})
}

// The replicas of the store then have their whole log, or rejoin with new IDs.
func TestAStoreMayCrashWhileItWritesItsLogAgain(t *testing.T) {
	crashes := 0
	onPlainWorlds(t, func(w *World) {
		victim := pick(w, w.nodes...)
		if !w.canLoseLog(victim) {
			return
		}
		victim.loseLog()
		begun := w.until(rewriteTimeout, func() bool {
			files, _ := os.ReadDir(victim.dir)
			return len(files) > 0
		})
		if !begun {
			w.fail("store %v has made no new file", victim.id)
		}
		w.advance(w.between(0, 2*tick))
		victim.crash()
		victim.start()
		crashes++
	})
	if crashes == 0 {
		t.Error("no seed has reached the crash")
	}
}

// onPlainWorlds runs a script under load, on three seeds with the log in memory and three with the log on disk.
func onPlainWorlds(t *testing.T, act func(w *World)) {
	wanted := map[bool]int{false: 3, true: 3}
	for seed := uint64(1); wanted[false]+wanted[true] > 0; seed++ {
		w := newWorld(seed, memoryDir(t), nil)
		if w.shape.early || w.shape.splits || w.shape.moves || wanted[w.shape.disk] == 0 {
			continue
		}
		wanted[w.shape.disk]--
		w.runPhases(scenario{act: func(w *World) {
			w.advance(200 * millisecond)
			act(w)
		}})
		if w.failure != "" {
			t.Errorf("seed %d: %s", seed, w.failure)
		}
		w.stop()
	}
}
