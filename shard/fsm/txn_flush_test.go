package fsm

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

func flushHarness(t *testing.T) *harness {
	h := stepHarness(t)
	h.machine.state.Level = level.Flushes
	return h
}

// flushOf prepares the deletion of the keys that begin with b or d.
func flushOf(id byte) command.Command {
	c := prepareOf(id, countOf("b", "c", 0), countOf("d", "e", 0))
	c.Step.Flush = true
	return c
}

func TestAFlushHidesItsRangesUntilTheyAreEmpty(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		h := flushHarness(t)
		for i := range 2*flushStepKeys.Get() + 1 {
			h.do(plainPut(fmt.Sprint("b", i)))
		}
		h.do(plainPut("c"), plainPut("d"))
		h.expect(0, flushOf(1))
		for range 2 {
			h.expect(effect.EntryBudgetExceeded, finishOf(1, true))
			if restarts {
				h.restart()
			}
			h.expect(effect.Locked, plainPut("b0"))
			h.expect(effect.Locked, largeTxnOf(readOf("d")))
			h.expect(effect.Locked, largeTxnOf(countOf("a", "z", 0)))
			h.expect(effect.Locked, largeTxnOf(rangeOf("a", "z")))
			h.expect(effect.Locked, flushOf(2))
			if !h.blocksRead("b0") || h.blocksRead("c") || len(h.machine.Txns().BlockingRange([]byte("c"), nil, 0, nil)) != 1 {
				t.Fatal("reads must wait for exactly the flushed ranges")
			}
		}
		h.expect(0, finishOf(1, true))
		if h.expect(0, largeTxnOf(countOf("", "", 1))).Else || h.peek([]byte("c")) == nil {
			t.Error("only the key c must be left")
		}
		h.expect(0, plainPut("b0"))
		h.expect(0, finishOf(1, true))
		if h.peek([]byte("b0")) == nil {
			t.Error("a repeated TxnFinish has deleted a later write")
		}
	}
}

func TestAFlushWaitsForEarlierPartsAndKeepsLaterOnesOut(t *testing.T) {
	for _, earlier := range []command.Command{plainPut("b"), readOf("d"), countOf("a", "z", 0)} {
		h := flushHarness(t)
		h.expect(0, prepareOf(1, earlier))
		h.expect(effect.Locked, flushOf(2))
		h.expect(effect.Locked, prepareOf(3, plainPut("b2")))
		h.expect(0, finishOf(1, true))
		h.expect(0, flushOf(2))
		h.expect(0, finishOf(2, true))
		if h.peek([]byte("b")) != nil {
			t.Error("the write of the earlier part is left")
		}
	}
}

func TestAnAbortedFlushDeletesNothing(t *testing.T) {
	h := flushHarness(t)
	h.do(plainPut("b"))
	h.expect(0, flushOf(1))
	h.expect(0, finishOf(1, false))
	h.commit()
	if h.peek([]byte("b")) == nil || h.blocksRead("b") {
		t.Error("the key is gone or locked")
	}
}
