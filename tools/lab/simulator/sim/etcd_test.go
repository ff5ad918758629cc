package sim

import "testing"

func TestAnEtcdMeetsRecoveriesSplitsAndGatesAndRepeats(t *testing.T) {
	var sum Result
	for i := range uint64(5) {
		r := Run(EtcdSeeds+i, Options{Dir: memoryDir(t)})
		if r.Failure != "" || r.Revisions == 0 {
			t.Fatalf("seed %d (%s), after %d revisions: %s", r.Seed, r.Scenario, r.Revisions, r.Failure)
		}
		if i == 2 {
			if again := Run(r.Seed, Options{Dir: memoryDir(t)}); again != r {
				t.Errorf("%+v and %+v", r, again)
			}
		}
		sum.add(&r)
	}
	if sum.Jumps == 0 || sum.ExpiredLeases == 0 || sum.Trimmed == 0 || sum.Gates == 0 || sum.Divided == 0 || sum.Splits == 0 {
		t.Errorf("the seeds miss a part of the protocol: %+v", sum)
	}
}
