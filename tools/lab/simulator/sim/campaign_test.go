package sim

import (
	"strings"
	"testing"
)

func TestAFailingSeedDoesNotHideTheLaterOnes(t *testing.T) {
	oddSeedsFail := func(seed uint64, _ Options) Result {
		return Result{Failure: strings.Repeat("a planted failure", int(seed%2))}
	}
	for limit, want := range map[int]string{
		1: "stopped after 1 of 3 seeds, because these fail: [1]",
		5: "of 3 seeds, these fail: [1 3]",
	} {
		var out strings.Builder
		c := Campaign{From: 1, Seeds: 3, MaxFailures: limit, Dir: t.TempDir(), Out: &out}
		if err := c.run(oddSeedsFail); err == nil || err.Error() != want {
			t.Errorf("got %v, want %q", err, want)
		}
		if got := strings.Count(out.String(), "replay:"); got != min(limit, 2) {
			t.Errorf("with a limit of %d, it printed:\n%s", limit, &out)
		}
	}
}
