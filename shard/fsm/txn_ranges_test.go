package fsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/internal/past"
)

func wideHarness(t *testing.T) *harness {
	h := stepHarness(t)
	h.machine.state.Level = past.WideTxns
	return h
}

func largeTxnOf(parts ...command.Command) command.Command {
	return command.Command{Kind: command.LargeTxn, Quiet: true, Number: int64(len(parts)), Writes: parts}
}

// rangeOf compares a range with the records that some puts have written.
func rangeOf(first, last string, puts ...*Proposal) command.Command {
	c := command.Command{Kind: command.CompareRange, Key: []byte(first), Value: []byte(last), Number: int64(len(puts))}
	c.Condition.Guard = command.IfVersion
	for _, p := range puts {
		c.Condition.Version += p.Outcome.Version
	}
	return c
}

func TestARangeHoldsUntilOneOfItsRecordsChanges(t *testing.T) {
	remove := func(key string) command.Command { return command.Command{Kind: command.Delete, Key: []byte(key)} }
	for name, scene := range map[string]struct {
		changes  []command.Command
		passedMs uint64
		holds    bool
	}{
		"nothing":            {holds: true},
		"its neighbours":     {changes: []command.Command{plainPut("a"), plainPut("e\x00")}, holds: true},
		"a key for a moment": {changes: []command.Command{plainPut("c"), remove("c")}, holds: true},
		"an expired key":     {changes: []command.Command{expiringPut("c", 1)}, passedMs: 1, holds: true},
		"a new key":          {changes: []command.Command{plainPut("c")}},
		"a new last key":     {changes: []command.Command{plainPut("e")}},
		"a new value":        {changes: []command.Command{plainPut("b")}},
		"a deletion":         {changes: []command.Command{remove("b")}},
		"a key for another":  {changes: []command.Command{remove("b"), plainPut("c")}},
		"an expiry":          {passedMs: 10},
	} {
		for batchEnds := range 3 {
			h := wideHarness(t)
			puts := h.do(plainPut("b"), expiringPut("d", 10))
			if batchEnds > 0 {
				h.commit()
			}
			h.do(scene.changes...)
			if batchEnds > 1 {
				h.commit()
			}
			h.now += scene.passedMs
			if out := h.expect(0, largeTxnOf(rangeOf("x", "y"), rangeOf("b", "e", puts...))); out.Else == scene.holds {
				t.Errorf("after %s and %d batches, the comparison fails: %v", name, batchEnds, out.Else)
			}
		}
	}
}

func TestARangeWaitsForTheLockOfAnAbsentKey(t *testing.T) {
	h := wideHarness(t)
	h.expect(0, prepareOf(1, plainPut("c")))
	h.expect(effect.Locked, largeTxnOf(rangeOf("b", "c")))
	h.expect(0, largeTxnOf(rangeOf("a", "b"), rangeOf("d", "e")))
}

func TestOnlyATransactionInOneShardOfItsLevelIsWide(t *testing.T) {
	many := make([]command.Command, command.MaxTxnOps+1)
	for i := range many {
		many[i] = readOf("k")
	}
	for _, parts := range [][]command.Command{{rangeOf("a", "b")}, many} {
		c, prepare := largeTxnOf(parts...), prepareOf(1, parts...)
		if c.Validate() != nil || c.Level() != past.WideTxns || (prepare.Validate() == nil && prepare.Level() < past.WideParts) {
			t.Errorf("%d parts: %v at level %d; as a part: %v", len(parts), c.Validate(), c.Level(), prepare.Validate())
		}
	}
	stepHarness(t).expect(effect.AboveLevel, largeTxnOf(rangeOf("a", "b")))
	tooMany := rangeOf("a", "b")
	tooMany.Number = command.MaxRangeRecords/2 + 1
	for _, c := range []command.Command{largeTxnOf(rangeOf("b", "a")), largeTxnOf(plainPut("k"), rangeOf("a", "b")), largeTxnOf(tooMany, tooMany)} {
		if c.Validate() == nil {
			t.Errorf("%+v is valid", c.Writes)
		}
	}
}

type pauseCounter int

func (*pauseCounter) AwaitJoin() error { return nil }

func (*pauseCounter) PauseIfDue() error { return nil }

func (n *pauseCounter) Pause() error {
	*n++
	return nil
}

func TestAWideTransactionPausesForOtherShards(t *testing.T) {
	const keys, keysPerPause = 2 * command.MaxBatch, 128
	h := wideHarness(t)
	var puts []*Proposal
	var deletions []command.Command
	for i := range keys {
		puts = append(puts, h.do(plainPut(fmt.Sprint("k", i)))...)
		deletions = append(deletions, command.Command{Kind: command.Delete, Key: fmt.Append(nil, "k", i)})
	}
	h.commit()
	for _, c := range []command.Command{largeTxnOf(rangeOf("k", "l", puts...)), largeTxnOf(deletions...)} {
		var pauses pauseCounter
		h.run.Pauser, h.run.PauseBytes = &pauses, keysPerPause*minNodeBytes
		if out := h.expect(0, c); out.Else || pauses != keys/keysPerPause {
			t.Errorf("%d parts: %d pauses, %+v", len(c.Writes), pauses, out)
		}
	}
}

func TestATransactionThatComparesARangeMayDoTwiceTheWork(t *testing.T) {
	grow := command.Command{Kind: command.SetRange, Key: []byte("k"), Number: command.MaxValue - 1, Value: []byte("x")}
	most := slices.Repeat([]command.Command{grow}, command.MaxWideWork/command.MaxValue)
	h, ranges := wideHarness(t), []command.Command{rangeOf("a", "b")}
	h.expect(effect.TxnTooLarge, largeTxnOf(most...))
	h.expect(effect.TxnTooLarge, largeTxnOf(slices.Concat(ranges, most, most[:1])...))
	h.expect(0, largeTxnOf(slices.Concat(ranges, most)...))
}
