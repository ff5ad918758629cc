package watch

import (
	"testing"
	"time"
)

func TestOnlyUnwantedPagesAreSpacedOut(t *testing.T) {
	const full = 4096
	var p pace
	for _, step := range []struct {
		name          string
		atMs, bytes   int
		wanted        bool
		wantedPauseMs int
	}{
		{"wanted", 0, 100, true, 0},
		{"soon after a wanted one", 95, 100, false, 0},
		{"unwanted", 105, 100, false, 15},
		{"full", 121, full, false, 0},
		{"empty", 122, 0, false, 0},
		{"unwanted again", 139, 100, false, 1},
		{"wanted again", 141, 100, true, 0},
	} {
		p.wanted = p.wanted || step.wanted
		got := p.pauseAfter(step.bytes, full, time.UnixMilli(int64(step.atMs)))
		if got != time.Duration(step.wantedPauseMs)*time.Millisecond {
			t.Errorf("%s: a pause of %v, want %d ms", step.name, got, step.wantedPauseMs)
		}
	}
}
