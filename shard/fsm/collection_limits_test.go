package fsm

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

func opOf(kind command.Kind, key string, op collection.Op) command.Command {
	return command.Command{Kind: kind, Key: []byte(key), Value: collection.AppendOp(nil, &op)}
}

// C11: the op reads no node and returns only an error, but has built 8 MiB of a reply.
func TestARefusedOpUsesUpTheBudgetOfItsTransactionAndItsEntry(t *testing.T) {
	h := listHarness(t)
	h.applyAlone(opOf(command.Collection, "k", collection.Op{Code: collection.SAdd, Args: [][]byte{make([]byte, 60_000)}}))
	draw := opOf(command.CollectionRead, "k", collection.Op{Code: collection.SRandMember, Ints: []int64{-1000}})
	got := h.do(txnOf(nil, slices.Repeat([]command.Command{draw}, 20), nil), pushOf("other", 1, 1))
	if txn, next := got[0].Outcome.Refusal, got[1].Outcome.Refusal; txn != effect.TxnTooLarge || next != effect.EntryBudgetExceeded {
		t.Errorf("the refusals are %d and %d", txn, next)
	}
}

// C11: these reads cost nothing in the branch, which ends before them or has deleted their list.
func TestReadsOfTheStateBeforeABranchAreBounded(t *testing.T) {
	h := listHarness(t)
	h.applyAlone(pushOf("k", 40, 64<<10))
	absent := append(make([]byte, 64<<10-1), 1) // only its last byte differs, so each value is read
	search := opOf(command.CollectionRead, "k", collection.Op{Code: collection.LPos, Ints: []int64{1, 0}, Args: [][]byte{absent}})
	after := func(first command.Command) []command.Command {
		return append([]command.Command{first}, slices.Repeat([]command.Command{search}, 60)...)
	}
	failing := txnOf(nil, after(incrementOf("k")), nil)
	failing.Atomic = true
	if got := h.applyAlone(failing).Refusal; got != effect.TxnTooLarge {
		t.Errorf("a transaction that is rolled back has the refusal %d", got)
	}
	prepared := h.applyAlone(prepareOf(1, after(command.Command{Kind: command.Delete, Key: []byte("k")})...))
	if got := prepared.Step.Then.Refusal; got != effect.TxnTooLarge {
		t.Errorf("a part that may be rolled back has the refusal %d", got)
	}
}

// C12.
func TestADecisionWaitsForAnEntryThatCanKeepItsOutcome(t *testing.T) {
	const pops, size = 80, 60_000
	h := listHarness(t)
	h.applyAlone(pushOf("k", pops, size))
	var all []command.Command
	for i := range pops {
		all = append(all, decideOf(byte(i+1), uint64(i+1), listOp("k", collection.LPop)))
	}
	if got := h.do(all...)[pops-1].Outcome.Refusal; got != effect.EntryBudgetExceeded {
		t.Errorf("the last decision has the refusal %d", got)
	}
	for i, retry := range h.do(all...) {
		if step := retry.Outcome.Step; step == nil || !step.Committed || step.Result == nil {
			t.Fatalf("the retry of decision %d has no result: %+v", i, step)
		}
	}
}

// C12: the stored outcome of an else branch also has the hash of the comparison that failed.
func TestAPopAtTheLimitOfAnOutcomeIsKeptOrRefused(t *testing.T) {
	kept, refused := 0, 0
	for size := MaxOutcomeBytes - 90; size < MaxOutcomeBytes-30; size += 3 {
		h := listHarness(t)
		h.applyAlone(pushOf("k", 1, size))
		decide := decideOf(1, 1, listOp("k", collection.LPop))
		decide.Number, decide.Step.Else, decide.Step.Hash = 0, true, 1<<30 // the pop is in the else branch
		h.applyAlone(decide)
		switch retry := h.applyAlone(decide).Step; {
		case retry.Result == nil:
			t.Fatalf("the retry of a pop of %d bytes has no result", size)
		case retry.Committed:
			kept++
		default:
			refused++
		}
	}
	if kept == 0 || refused == 0 {
		t.Errorf("the sizes miss the limit: %d pops are kept and %d refused", kept, refused)
	}
}
