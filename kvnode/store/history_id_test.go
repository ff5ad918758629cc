package store

import (
	"testing"

	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/shard"
)

func TestAStoreTakesAnotherHistoryIDAtEachStartAndEachStepOfItsClock(t *testing.T) {
	var wallMs, elapsedMs uint64
	start := func(nonce uint64) *Store {
		clocks := shard.Config{Clock: func() uint64 { return wallMs }, Elapsed: func() uint64 { return elapsedMs }}
		return &Store{config: Config{Raft: clocks, Local: &localspace.Records{Boot: &localpb.Boot{Nonce: nonce}}}}
	}
	s := start(1)
	first := s.currentHistoryID()
	wallMs, elapsedMs = 60_000+maxClockStepMs, 60_000
	if s.currentHistoryID() != first {
		t.Error("the ID has changed while both clocks ran")
	}
	wallMs++
	ahead := s.currentHistoryID()
	wallMs = elapsedMs
	if ids := (map[uint32]bool{0: true, first: true, ahead: true, s.currentHistoryID(): true, start(2).currentHistoryID(): true}); len(ids) != 5 {
		t.Errorf("a step ahead, a step back and a start leave only the IDs %v", ids)
	}
}
