package fsm

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
)

func txnOf(compares, then, otherwise []command.Command) command.Command {
	return command.Command{
		Kind: command.Txn, Atomic: true, Number: int64(len(compares) + len(then)), Writes: slices.Concat(compares, then, otherwise),
	}
}

func txnHarness(t rapid.TB) *harness {
	h := newHarness(t)
	h.machine.state.Level, h.now = past.Txn, 1000
	return h
}

// applyAlone applies a command in an entry of its own.
func (h *harness) applyAlone(c command.Command) effect.Outcome {
	p := &Proposal{Command: c}
	h.entry = append(h.entry, p)
	h.endRun()
	return p.Outcome
}

// peek returns a key's record by a write whose condition never holds.
func (h *harness) peek(key []byte) *keys.Record {
	return h.applyAlone(command.Command{Kind: command.Delete, Key: key, Condition: command.Condition{Guard: command.IfVersion}}).Previous
}

func drawTxnPart(t *rapid.T, kinds ...command.Kind) command.Command {
	c := command.Command{Kind: rapid.SampledFrom(kinds).Draw(t, "kind"), ReturnPrevious: true, Number: 1}
	c.Key = []byte{rapid.ByteRange('a', 'c').Draw(t, "key")}
	c.Value = []byte(rapid.SampledFrom([]string{"1", "x"}).Draw(t, "value"))
	if c.Kind == command.Compare || (c.Kind != command.Read && rapid.IntRange(0, 4).Draw(t, "guarded") == 4) {
		guard := rapid.SampledFrom([]command.Guard{command.IfAbsent, command.IfPresent, command.IfValue}).Draw(t, "guard")
		c.Condition = command.Condition{Guard: guard, Value: c.Value}
	}
	if ms := rapid.Uint64Range(0, 5).Draw(t, "ttl"); ms > 0 && (c.Kind == command.Put || c.Kind == command.Expire) {
		c.Expiry = command.Expiry{Lifetime: command.For, Ms: ms}
	}
	return c
}

// A second machine gets the operations of the right branch one by one. If the transaction was rolled
// back, it gets the writes as an atomic batch, which must fail too.
func TestATxnEqualsItsBranchAppliedStepByStep(t *testing.T) {
	comparisons := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) command.Command { return drawTxnPart(t, command.Compare) }), 0, 2)
	ops := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) command.Command {
		return drawTxnPart(t, command.Put, command.Read, command.Delete, command.Increment, command.Append, command.Expire, command.SetBit)
	}), 1, 5)
	rapid.Check(t, func(t *rapid.T) {
		h, single := txnHarness(t), txnHarness(t)
		for sequence := range uint64(12) {
			compares, branch, otherwise := comparisons.Draw(t, "compares"), ops.Draw(t, "then"), ops.Draw(t, "else")
			txn := txnOf(compares, branch, otherwise)
			txn.Atomic, txn.Session = rapid.Bool().Draw(t, "atomic"), command.Session{Client: 1, Sequence: sequence + 1, FirstSent: h.now}
			got := h.applyAlone(txn)
			failed := slices.ContainsFunc(compares, func(c command.Command) bool { return !expectGuard(&c, single.peek(c.Key)) })
			if failed {
				branch = otherwise
			}
			partial := slices.ContainsFunc(got.Writes, func(o effect.Outcome) bool { return !o.Applied })
			if got.Else != failed || len(got.Writes) != len(branch) || got.Applied == (txn.Atomic && partial) {
				t.Fatalf("outcome %+v", got)
			}
			single.expectBranch(branch, got)
			h.maybeCut(t)
			single.now = h.now
			if again := h.applyAlone(txn); describe(again) != describe(got) {
				t.Fatalf("the retry returns %+v, want %+v", again, got)
			}
			if a, b := h.machine, single.machine; a.state.Sequence != b.state.Sequence || a.expiry.indexed != b.expiry.indexed {
				t.Fatalf("sequence %d and %d expiries, want %d and %d", a.state.Sequence, a.expiry.indexed, b.state.Sequence, b.expiry.indexed)
			}
		}
	})
}

func (h *harness) expectBranch(branch []command.Command, got effect.Outcome) {
	batch := command.Command{Kind: command.Batch, Atomic: true}
	for i, op := range branch {
		want := effect.Outcome{Applied: true}
		switch r := h.peek(op.Key); {
		case op.Kind == command.Read && r != nil:
			want = effect.Outcome{Applied: true, Existed: true, Version: r.Version, Expiry: r.Expiry, Length: uint32(len(r.Value)), Previous: r}
		case op.Kind == command.Read:
		case got.Applied:
			want = h.applyAlone(op)
		case i == int(got.FailedOp):
			batch.Writes = append(batch.Writes, op)
			out := h.applyAlone(batch)
			want = effect.Outcome{Applied: out.Applied, Refusal: out.Writes[len(out.Writes)-1].Refusal}
			if want.Refusal == 0 {
				want.Previous, want.Existed = r, r != nil
			}
		default:
			batch.Writes, want = append(batch.Writes, op), effect.Outcome{}
		}
		if describe(got.Writes[i]) != describe(want) {
			h.t.Fatalf("operation %d: %+v, want %+v", i, got.Writes[i], want)
		}
	}
}

func TestATxnBeyondItsLimitsHasNoEffect(t *testing.T) {
	key := []byte("k")
	grow := command.Command{Kind: command.SetRange, Key: key, Value: key, Number: command.MaxValue - 1}
	read := command.Command{Kind: command.Read, Key: key, ReturnPrevious: true}
	h := txnHarness(t)
	for _, ops := range [][]command.Command{{grow, read, read, read}, slices.Repeat([]command.Command{grow}, 33)} {
		txn := txnOf(nil, ops, nil)
		txn.Atomic = false
		if out := h.applyAlone(txn); out.Refusal != effect.TxnTooLarge || h.peek(key) != nil {
			t.Errorf("%d operations: refusal %d", len(ops), out.Refusal)
		}
	}
	if out := h.applyAlone(txnOf(nil, []command.Command{grow, read, read, {Kind: command.Read, Key: key}}, nil)); !out.Applied {
		t.Errorf("at the limit: refusal %d", out.Refusal)
	}
}

func TestARollbackReturnsNoValueThatWasNotAskedFor(t *testing.T) {
	h, put := txnHarness(t), putProposal().Command
	h.applyAlone(put)
	out := h.applyAlone(txnOf(nil, []command.Command{{Kind: command.Expire, Key: put.Key, When: command.IfHasTTL}}, nil))
	if out.Applied || !out.Writes[0].Existed || out.Writes[0].Previous != nil {
		t.Errorf("%+v", out)
	}
}
