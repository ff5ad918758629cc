package fsmtest

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
)

// C30.
func TestALargeNameIsStoredOnlyFromItsLevelOn(t *testing.T) {
	words := [][]byte{make([]byte, 64<<10+1), []byte("1")}
	load := func(t collection.Type) collection.Op {
		return collection.LoadOp(collection.AppendPiece(nil, &collection.Piece{Type: t, Last: true, Elements: []collection.Element{words}}))
	}
	ops := []collection.Op{load(collection.Hash), load(collection.SortedSet)}
	for _, code := range []collection.Code{
		collection.HSet, collection.HSetNX, collection.HIncrBy, collection.HIncrByFloat,
		collection.SAdd, collection.SUnionStore, collection.ZAdd, collection.ZIncr, collection.ZRangeStore,
	} {
		ops = append(ops, collection.Op{Code: code, Ints: []int64{1, 1}, Args: words})
	}
	for _, op := range ops {
		for l, want := range map[level.Level]int{past.Large - 1: 0, past.Large: 1} {
			s := NewStore(Options{Level: l})
			s.Do(opRequest("k", op))
			if got := s.WritesOf("k"); got != want {
				t.Errorf("at level %d, %s writes %d times", l, op.Code, got)
			}
		}
	}
}

func (s *scene) leaveStaleNames() {
	add := collection.Op{Code: collection.ZAdd}
	for i := range int64(6000) {
		add.Ints, add.Args = append(add.Ints, i), append(add.Args, fmt.Append(nil, i))
	}
	s.run("z", add)
	s.run("z", collection.Op{Code: collection.ZRemRangeByRank, Ints: []int64{0, 2999}})
}

// C31.
func TestATrimmedSetIsListedForAReapUntilItIsPruned(t *testing.T) {
	s := newScene(t)
	s.leaveStaleNames()
	for _, want := range []int{1, 0} { // the first Reap is too early
		out := s.Apply(command.Command{Kind: command.Batch, Writes: []command.Command{fsm.Reap([]byte("z"), 1)}}, s.nowMs)
		members, listed := s.run("z", collection.Op{Code: collection.ZCard}).Int, len(s.stored(keys.Expiry))
		if members != 3000 || listed != want || out.Writes[0].ReapedKey() {
			t.Errorf("after %+v, the set has %d members and is listed %d times, want %d", out, members, listed, want)
		}
		s.nowMs += 1000
	}
}

// C31, R86.
func TestPruningGoesOnAfterAResetOfTheTime(t *testing.T) {
	s := newScene(t)
	rightMs := s.nowMs
	s.nowMs += 10 * command.MinResetMs
	s.leaveStaleNames()
	s.nowMs = rightMs
	if !s.apply(command.Command{Kind: command.ResetTime, Number: int64(rightMs)}).Applied {
		t.Fatal("the time is not reset")
	}
	c, _, err := s.machine.PlanRedating(nil)
	if c == nil {
		t.Fatalf("nothing is planned: %v", err)
	}
	if out := s.apply(*c); len(s.stored(keys.Expiry)) != 0 {
		t.Errorf("after %+v, the set is not pruned", out)
	}
}
