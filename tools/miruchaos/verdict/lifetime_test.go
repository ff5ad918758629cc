package verdict

import (
	"testing"
	"time"
)

func TestAnItemIsOpenOnlyDuringItsCallsAndAfterALoss(t *testing.T) {
	second := func(n int) time.Time { return time.Unix(int64(n), 0) }
	l := Lifetime{Creating: second(2), Created: second(4), Removing: second(6), Removed: second(8), DoubtedFrom: second(10)}
	for at, want := range map[int][2]bool{1: {true, false}, 3: {true, true}, 5: {false, true}, 7: {true, true}, 9: {true, false}, 11: {true, true}} {
		if got := [2]bool{l.Check(second(at), false) == nil, l.Check(second(at), true) == nil}; got != want {
			t.Errorf("at second %d it may be absent and present: %v, want %v", at, got, want)
		}
	}
}
