package shard

import "testing"

func TestTimeGoesOnWhenASoleVoterGetsAPeerWhoseClockIsUnknown(t *testing.T) {
	var r Replica
	own := uint64(5000)
	r.config.AgreedTime = func(soleVoter bool) uint64 {
		if soleVoter {
			return own
		}
		return 0
	}
	for i, want := range []uint64{0, 5100, 5200} {
		r.clock.soleVoter.Store(i == 1)
		if got := r.AgreedTime(); got != want {
			t.Errorf("step %d: the time is %d, want %d", i, got, want)
		}
		own += 100
	}
}
