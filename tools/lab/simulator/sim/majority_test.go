package sim

import (
	"strings"
	"testing"
	"time"
)

func TestMajorityScenes(t *testing.T) {
	all := majorityScenes()
	for i, m := range all {
		t.Run(strings.ReplaceAll(m.name, " ", "_"), func(t *testing.T) {
			for round := range 2 {
				seed := MajoritySeeds + uint64(2*(round*len(all)+i)+1)
				if r := Run(seed, Options{Dir: memoryDir(t), PorcupineTimeout: time.Second}); r.Scenario != m.name || r.Failure != "" || r.Settled == 0 {
					t.Errorf("seed %d runs %q with %d settled responses: %s", seed, r.Scenario, r.Settled, r.Failure)
				}
			}
		})
	}
}

func TestOrdinaryCampaignsRunEveryMajorityScene(t *testing.T) {
	run := map[string]bool{}
	for _, seed := range (&Campaign{From: 1, Seeds: 200}).seeds() {
		w := World{seed: seed &^ MajoritySeeds, majority: seed&MajoritySeeds != 0}
		if m := w.majorityScene(); m != nil {
			run[m.name] = true
		}
	}
	if want := len(majorityScenes()); len(run) != want {
		t.Errorf("200 seeds run %d of %d scenes: %v", len(run), want, run)
	}
}
