package sim

import "testing"

func TestHungDisks(t *testing.T) {
	fits := func(s *shape) bool {
		return !s.moves && s.replicas == 3 && !s.early && s.workers == 2 && s.quiesceAfter > 0 && s.loss == 0
	}
	for _, p := range hungDiskScenarios() {
		t.Run(p.name, func(t *testing.T) {
			dir := memoryDir(t)
			w := newWorld(1, dir, nil)
			for !fits(&w.shape) {
				w = newWorld(w.seed+1, dir, nil)
			}
			defer w.stop()
			w.runPhases(scenario{act: p.act})
			if w.failure != "" {
				t.Errorf("seed %d: %s", w.seed, w.failure)
			}
		})
	}
}
