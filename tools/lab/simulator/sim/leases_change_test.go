package sim

import "testing"

func TestLeasesChangeUnderFaults(t *testing.T) {
	dir := memoryDir(t)
	for seed, left := uint64(1), 2; left > 0; seed++ {
		if newWorld(seed, dir, nil).scenario().name != "lease changes" {
			continue
		}
		left--
		if r := Run(seed, Options{Dir: dir}); r.Failure != "" {
			t.Errorf("seed %d: %s", seed, r.Failure)
		}
	}
}
