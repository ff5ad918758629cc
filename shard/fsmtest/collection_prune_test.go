package fsmtest

import (
	"fmt"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

var prunedKey = []byte("z")

// newSceneWithStaleNames returns a shard that records its history for a backup.
func newSceneWithStaleNames(t *testing.T, l level.Level) *scene {
	s := newScene(t)
	s.Shard = newShard(1, fsm.NewState(1, l, 0))
	s.apply(command.Command{Kind: command.FeedSet, Number: int64(2 * s.nowMs)})
	s.leaveStaleNames()
	return s
}

func removalOf(member string) command.Command {
	return opCommand("z", collection.Op{Code: collection.ZRem, Args: [][]byte{[]byte(member)}})
}

// C36.
func TestAPruneIsAWriteOnlyBelowItsLevel(t *testing.T) {
	t.Cleanup(threshold.UseTiny())
	for _, l := range []level.Level{past.Pruning - 1, past.Pruning} {
		s := newSceneWithStaleNames(t, l)
		version := s.record(prunedKey).Version
		newest := s.apply(command.Command{Kind: command.Put, Key: []byte("other")}).Version
		history, steps := s.stored(keys.History), 0
		for ; s.prune(prunedKey); steps++ {
			s.check()
		}
		state, removal := s.machine.State(), removalOf("5000")
		removal.Condition = command.Condition{Guard: command.IfVersion, Version: version}
		for what, holds := range map[string]bool{
			"the shard's version": state.Version() == newest,
			"the history":         slices.Equal(history, s.stored(keys.History)),
			"a condition":         s.apply(removal).Applied,
		} {
			if holds != (l == past.Pruning) || steps < 2 {
				t.Errorf("at level %d, %s holds after %d steps: %t", l, what, steps, holds)
			}
		}
	}
}

// The prunes share an entry and a batch with writes, whose versions and edits must not shift (B10).
func TestADeltaHasOneEditAcrossPrunes(t *testing.T) {
	t.Cleanup(threshold.UseTiny())
	s := newSceneWithStaleNames(t, past.Pruning)
	since, reap := s.record(prunedKey).Version, fsm.Reap(prunedKey, 1)
	for i := range uint64(3) {
		writes := []command.Command{removalOf(fmt.Sprint(4000 + i)), reap, removalOf(fmt.Sprint(5000 + i))}
		if out := s.applyOpen(command.Command{Kind: command.Batch, Writes: writes}, s.nowMs+1000*(1+i)); !out.Writes[1].Applied {
			t.Fatalf("no prune: %+v", out)
		}
	}
	next := since + 1
	for _, version := range s.machine.Written() {
		if version != next {
			t.Errorf("waiting clients learn of version %d, want %d", version, next)
		}
		next++
	}
	s.commit(false)
	s.check()
	pinned := fsm.Pinned{View: s.view, History: s.machine.History(), TimeMs: s.nowMs}
	page, err := pinned.ReadChanged(fsm.PageQuery{After: since, Hashes: partition.Whole}, func(int) bool { return true })
	if err != nil || len(page.Records) != 1 || len(page.Edits) != 1 || page.Edits[0].FromVersion != since || page.Edits[0].ToVersion != since+6 {
		t.Errorf("after version %d: %v, %v", since, page, err)
	}
}

func TestADumpContinuesAcrossPrunes(t *testing.T) {
	t.Cleanup(threshold.UseTiny())
	s := newSceneWithStaleNames(t, past.Pruning)
	dump := opRequest("z", collection.DumpOp(1000, 10))
	before := s.do(dump).GetGet()
	for s.prune(prunedKey) {
		if got := s.Do(dump, s.nowMs).GetGet(); got.Version != before.Version || !slices.Equal(got.Value, before.Value) {
			t.Fatalf("got %v after %v", got, before)
		}
	}
}
