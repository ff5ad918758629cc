package sim

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/pd/schedule"
)

// A new scheduler fails this test until causes.causeOf gives it work that it completes under the checker's eyes.
func TestEverySchedulerWorksUnderTheCheckOfRedundancy(t *testing.T) {
	const mostSeeds = 300
	var idle []string
	for _, s := range schedule.All() {
		idle = append(idle, s.Name)
	}
	for i := uint64(0); i < mostSeeds && len(idle) > 0; i++ {
		w := newWorld(SchedulerSeeds+i, memoryDir(t), nil)
		w.runEvent(func() { w.runPhases(w.scenario()) })
		w.stop()
		if w.failure != "" {
			t.Fatalf("seed %d: %s", w.seed, w.failure)
		}
		w.causes.done[schedule.SplitScheduler] = w.splits.ended
		idle = slices.DeleteFunc(idle, func(name string) bool { return w.causes.done[name] > 0 })
	}
	if len(idle) > 0 {
		t.Errorf("in %d seeds, these schedulers have completed nothing: %v", mostSeeds, idle)
	}
}
