package fsm

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
)

func rangesHarness(t *testing.T) *harness {
	h := stepHarness(t)
	h.machine.state.Level = past.Ranges
	return h
}

func countOf(start, end string, records int64) command.Command {
	return command.Command{Kind: command.CompareCount, Key: []byte(start), Value: []byte(end), Number: records}
}

func deleteOf(key string) command.Command {
	return command.Command{Kind: command.Delete, Key: []byte(key)}
}

func TestACountSeesTheLiveRecordsWhereverBatchesEnd(t *testing.T) {
	for batchEnds := range 3 {
		h := rangesHarness(t)
		h.do(plainPut("a"), plainPut("b"), plainPut("d"), expiringPut("e", 1), plainPut("g"))
		if batchEnds > 0 {
			h.commit()
		}
		h.do(plainPut("c"), deleteOf("d"), plainPut("b"), plainPut("h"))
		if batchEnds > 1 {
			h.commit()
		}
		h.now++
		for bounds, want := range map[[2]string]int64{{"", ""}: 5, {"b", "g"}: 2, {"b\x00", ""}: 3, {"", "c"}: 2, {"d", "f"}: 0, {"g", "b"}: 0} {
			for records := range int64(7) {
				if out := h.expect(0, largeTxnOf(countOf("x", "y", 0), countOf(bounds[0], bounds[1], records))); out.Else == (records == want) {
					t.Errorf("after %d batches, %q with %d records fails: %v", batchEnds, bounds, records, out.Else)
				}
			}
		}
	}
}

func TestTheWalkProvesOnlyTheLiveVersionsThatItMeets(t *testing.T) {
	h := rangesHarness(t)
	versions := map[string]uint64{}
	for _, put := range []command.Command{plainPut("a"), plainPut("b"), expiringPut("c", 1), plainPut("x")} {
		versions[string(put.Key)] = h.expect(0, put).Version
	}
	h.commit()
	h.now++
	// Two letters compare the first key with the version of the second.
	for compares, holds := range map[string]bool{
		"aa bb": true, "bb aa": true, "aa bb xx": true, "xx aa bb": true,
		"aa ba": false, "aa ab": false, "ba bb": false, "aa bb cc": false, "aa bb xa": false,
	} {
		var parts []command.Command
		for _, pair := range strings.Fields(compares) {
			unchanged := command.Condition{Guard: command.IfVersion, Version: versions[pair[1:]]}
			parts = append(parts, command.Command{Kind: command.Compare, Key: []byte(pair[:1]), Condition: unchanged})
		}
		if out := h.expect(0, largeTxnOf(append(parts, countOf("a", "d", 2))...)); out.Else == holds {
			t.Errorf("the comparisons %q fail: %v", compares, out.Else)
		}
	}
}

func TestComparedValuesCountTowardsTheCost(t *testing.T) {
	const size = 1 << 20
	h := rangesHarness(t)
	puts := h.do(command.Command{Kind: command.Put, Key: []byte("k"), Value: make([]byte, size)})
	h.commit()
	unchanged := command.Condition{Guard: command.IfVersion, Version: puts[0].Outcome.Version}
	// work.Op counts less for the first part of a command's work.
	for _, c := range []command.Command{{Kind: command.Compare, Key: []byte("k"), Condition: unchanged}, rangeOf("k", "l", puts...), countOf("k", "l", 1)} {
		if p := h.do(largeTxnOf(c))[0]; p.Outcome.Else || p.Cost.Work < size/copyDiscount*3/4 || p.Cost.Work > 2*size/copyDiscount {
			t.Errorf("kind %d: %+v costs %d", c.Kind, p.Outcome, p.Cost.Work)
		}
	}
}

func TestAPruneIsNoSecondRecord(t *testing.T) {
	h := rangesHarness(t)
	version := h.expect(0, plainPut("k")).Version
	h.machine.stage(write{key: []byte("k"), record: keys.Record{Version: version}, keepsVersion: true}, nil)
	if h.expect(0, largeTxnOf(countOf("", "", 1))).Else {
		t.Error("the key counts twice while both of its writes are buffered")
	}
}

func TestALockedRangeBlocksWritesAndNoReader(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		h := rangesHarness(t)
		h.expect(0, prepareOf(1, countOf("b", "d", 0), countOf("x", "", 0)))
		if restarts {
			h.restart()
		}
		batch := command.Command{Kind: command.Batch, Writes: []command.Command{plainPut("a"), plainPut("c")}}
		for _, c := range []command.Command{plainPut("b"), plainPut("zz"), batch, largeTxnOf(plainPut("c")), prepareOf(2, plainPut("c"))} {
			if lock := h.expect(effect.Locked, c).Step.Lock; lock.Attempt != attemptOf(1) || !lock.HasRanges {
				t.Errorf("kind %d has met %+v", c.Kind, lock)
			}
		}
		if h.expectDecision(false, decideOf(3, 1, plainPut("c"))).Lock == nil || h.blocksRead("c") {
			t.Error("a home may write in the range, or a get waits")
		}
		for _, c := range []command.Command{plainPut("a"), plainPut("d"), readTxn("c"), largeTxnOf(countOf("b", "c", 0))} {
			h.expect(0, c)
		}
		h.expect(effect.Locked, plainPut("c"))
		h.do(finishOf(1, true))
		h.expect(0, plainPut("c"))
	}
}

func TestReadersOfARangeShareItAndWaitForWriters(t *testing.T) {
	h := rangesHarness(t)
	h.do(expiringPut("c", 10))
	for id := range byte(2) {
		h.expect(0, prepareOf(1+id, countOf("b", "d", 1), readOf("c")))
	}
	h.expect(0, prepareOf(3, plainPut("f")))
	h.expect(effect.Locked, prepareOf(4, countOf("e", "", 0)))
	h.expect(effect.Locked, largeTxnOf(countOf("e", "g", 0)))
	h.now += 10
	h.expect(effect.Locked, largeTxnOf(countOf("b", "d", 0))) // The holders rely on the key that has expired.
}

func TestAPartWithARangeHasTheHashOfItsStep(t *testing.T) {
	h := rangesHarness(t)
	prepare := prepareOf(1, countOf("b", "d", 0))
	prepare.Step.Hash = 77
	h.expect(0, prepare)
	h.restart()
	lock := h.expect(effect.Locked, command.Command{Kind: command.DeleteRange, Number: 1}).Step.Lock
	if got := h.machine.Txns().Parts()[0].Hash; got != 77 || lock.Hash != 77 {
		t.Errorf("the part has the hash %d, and its lock %d", got, lock.Hash)
	}
}

func TestARangeDeletionEndsBeforeALockedRange(t *testing.T) {
	h := rangesHarness(t)
	h.do(plainPut("a"), plainPut("e"), prepareOf(1, countOf("c", "d", 0)))
	all := command.Command{Kind: command.DeleteRange, Number: 9}
	if out := h.expect(0, all); out.Deleted != 1 || out.ResumeKey != "c" {
		t.Errorf("%+v", out)
	}
	h.do(finishOf(1, false), prepareOf(2, countOf("", "b", 0)))
	h.expect(effect.Locked, all)
	h.expectValue("e", "v")
}

func TestARepeatedPrepareComparesByItsFirstTime(t *testing.T) {
	h := rangesHarness(t)
	h.do(expiringPut("c", 10))
	for range 2 {
		if out := h.expect(0, prepareOf(1, countOf("b", "d", 1), readOf("c"))); out.Else {
			t.Errorf("at %d, the range does not hold", h.now)
		}
		h.now += 10
	}
}

func TestExpiredKeysLeaveALockedRange(t *testing.T) {
	h := rangesHarness(t)
	h.do(expiringPut("c", 1))
	h.now++
	h.expect(0, prepareOf(1, countOf("b", "d", 0)))
	h.commit()
	reap, err := h.due()
	h.must(err)
	h.expect(0, *reap)
	h.expectValue("c", "")
}

func TestTheWalkOfARangeHasALimitThatCountsExpiredRecords(t *testing.T) {
	for _, limits := range []txnLimits{{rangeRecords: 2, rangeBytes: 9}, {rangeRecords: 9, rangeBytes: 2}} {
		h := rangesHarness(t)
		h.machine.txns.limits.rangeRecords, h.machine.txns.limits.rangeBytes = limits.rangeRecords, limits.rangeBytes
		h.do(plainPut("d"), plainPut("gone"))
		h.commit()
		h.do(expiringPut("a", 1), expiringPut("b", 1), deleteOf("gone"))
		h.now++
		h.expect(0, largeTxnOf(countOf("b", "", 1)))
		all := countOf("", "", 0)
		h.expect(effect.TxnTooLarge, largeTxnOf(all))
		if got := h.expectDecision(false, decideOf(1, 1, all)).Result; got.Refusal != effect.TxnTooLarge {
			t.Errorf("the home has %+v", got)
		}
		if got := h.expect(0, prepareOf(2, all)).Step.Then; got.Refusal != effect.TxnTooLarge {
			t.Errorf("the part has %+v", got)
		}
	}
}

func TestAFollowerCountsTheWorkOfARangeAsItsLeaderDoes(t *testing.T) {
	var work []int
	for _, leads := range []bool{true, false} {
		h := rangesHarness(t)
		h.entry = []*Proposal{{Command: prepareOf(1, countOf("b", "d", 0))}, {Command: readTxn("k")}}
		h.endEntry()
		if !leads {
			h.run.Bound = nil
		}
		h.endRun()
		work = append(work, h.machine.evaluator.Work)
	}
	if work[0] == 0 || work[0] != work[1] {
		t.Errorf("their entries have the work %v", work)
	}
}

func TestWhereACountMayStand(t *testing.T) {
	withElse := prepareOf(1, countOf("a", "b", 0), plainPut("k"))
	withElse.Number--
	plain := largeTxnOf(countOf("a", "b", 0))
	plain.Kind = command.Txn
	for _, c := range []command.Command{withElse, plain, largeTxnOf(rangeOf("a", "b"), countOf("a", "b", 0))} {
		if c.Validate() == nil {
			t.Errorf("%+v is valid", c)
		}
	}
	h := rangesHarness(t)
	h.machine.state.Level = past.Ranges - 1
	h.expect(effect.AboveLevel, prepareOf(1, countOf("a", "b", 0)))
}

func TestAGateRefusesARangeThatOverlapsIt(t *testing.T) {
	x := newModeRig(t)
	wide, inside := largeTxnOf(countOf("a", "", 0)), largeTxnOf(countOf(gatedPrefix, "{__ns:shop__~", 0))
	x.gate(command.GateClosed, 1)
	x.wantGateOutcome(wide, effect.Gated)
	x.wantGateOutcome(largeTxnOf(countOf("a", "b", 0)), 0)
	x.gate(command.GateMoved, 2)
	x.wantGateOutcome(wide, 0)
	x.wantGateOutcome(inside, effect.Gated)
}

func TestAQuietOutcomeKeepsWhyItsWriteWasRefusedFromItsLevelOn(t *testing.T) {
	for at, want := range map[level.Level]effect.Refusal{past.Ranges - 1: 0, past.Ranges: effect.NotInteger} {
		h := rangesHarness(t)
		h.machine.state.Level = at
		c := inSession(largeTxnOf(plainPut("k"), incrementOf("k")), 1)
		c.Atomic = true
		for range 2 { // the second is a retry
			if out := h.expect(0, c); out.Applied || out.FailedOp != 1 || out.FailedBecause != want {
				t.Errorf("at level %d: %+v", at, out)
			}
		}
	}
}
