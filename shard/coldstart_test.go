package shard

import (
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/fsm"
)

// The first leader after a return can die before its cold start commits, so hearing from it proves nothing.
func TestAReplicaIsWarmOnlyWithAnEntryOfALeaderThatItHasSeen(t *testing.T) {
	var r Replica
	for _, step := range []struct {
		firstLedTerm, proposedTerm uint64
		warm                       bool
	}{{0, 0, false}, {0, 5, false}, {7, 5, false}, {7, 6, false}, {7, 7, true}, {7, 9, true}} {
		r.warmth.firstLedTerm.Store(step.firstLedTerm)
		r.NoteState(fsm.State{Level: level.ColdStarts, LastLeader: fsm.LastLeader{Term: step.proposedTerm}})
		if r.IsWarm() != step.warm {
			t.Errorf("%+v: warm is %v", step, r.IsWarm())
		}
	}
}
