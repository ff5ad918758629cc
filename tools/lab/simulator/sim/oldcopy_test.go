package sim

import "testing"

func TestAnOldCopyOfAStoreNeverVotes(t *testing.T) {
	const wantedRuns, maxSeed = 10, 1000
	runs := 0
	for seed := uint64(1); runs < wantedRuns; seed++ {
		if seed > maxSeed {
			t.Fatalf("only %d of %d seeds restore an old copy", runs, maxSeed)
		}
		w := newWorld(seed, memoryDir(t), nil)
		if !w.canRestoreOldCopy() {
			continue
		}
		w.runEvent(func() {
			w.runPhases(scenario{act: func(w *World) {
				if restoreOldCopy(w) {
					runs++
				}
			}})
		})
		w.stop()
		if w.failure != "" {
			t.Fatalf("seed %d: %s", seed, w.failure)
		}
	}
}
