package sim

import (
	"strings"
	"testing"
)

// runSeedsOf runs the first seeds that draw a scenario, which a short campaign may miss.
func runSeedsOf(t *testing.T, name string, count int) {
	dir := t.TempDir()
	for seed := uint64(1); count > 0 && seed < 10_000; seed++ {
		if w := newWorld(seed, dir, nil); !w.watched() || !strings.HasPrefix(w.withConsumers(w.scenario()).name, name) {
			continue
		}
		count--
		if r := Run(seed, Options{Dir: dir}); r.Failure != "" {
			t.Fatalf("seed %d: %s", seed, r.Failure)
		}
	}
	if count > 0 {
		t.Errorf("too few seeds draw %q", name)
	}
}

func TestWatchesOfAQuiescedGroup(t *testing.T) { runSeedsOf(t, "quiesced leader cut off", 6) }
