package client

import (
	"testing"
	"time"
)

func TestThePauseAfterAConflictGrowsWithTheRunButLeavesTimeForMore(t *testing.T) {
	const run = time.Second
	if pause := pauseAfterConflict(0, run, time.Hour); pause < run/2 {
		t.Errorf("after a run of %v the pause is %v", run, pause)
	}
	if pause := pauseAfterConflict(100, run, 4*run); pause > run {
		t.Errorf("with %v left the pause is %v", 4*run, pause)
	}
}
