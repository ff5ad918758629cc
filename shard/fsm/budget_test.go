package fsm

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// large fills keys with values of the maximum size, and optionally commits them.
func (h *harness) large(n int, commit bool) {
	value := []byte(strings.Repeat("v", command.MaxValue))
	for i := range n {
		h.do(command.Command{Kind: command.Put, Key: fmt.Append(nil, i), Value: value})
		if commit {
			h.commit()
		}
	}
}

func (h *harness) do(all ...command.Command) (proposals []*Proposal) {
	for _, c := range all {
		proposals = append(proposals, &Proposal{Command: c})
	}
	h.entry = append(h.entry, proposals...)
	h.endRun()
	return proposals
}

func expireAll(n int) (all []command.Command) {
	for i := range n {
		all = append(all, command.Command{
			Kind: command.Expire, Key: fmt.Append(nil, i), Expiry: command.Expiry{Lifetime: command.For, Ms: 1000},
			Session: command.Session{Client: 1, Sequence: uint64(i + 1), FirstSent: 100, AnsweredBelow: 1},
		})
	}
	return all
}

// A small command can rewrite a large value. Commands over the entry's budget are retried and
// take effect once, regardless of batching.
func TestAnEntryStaysWithinItsOutputBudget(t *testing.T) {
	const count, fit = 40, command.MaxOutput / command.MaxValue
	for _, alone := range []bool{true, false} {
		h := newHarness(t)
		h.now = 100
		h.large(count, alone)
		before := h.machine.State().Sequence
		for i, p := range h.do(expireAll(count)...) {
			if refusal := p.Outcome.Refusal; (refusal == effect.EntryBudgetExceeded) != (i >= fit) || p.Outcome.Applied != (i < fit) {
				t.Fatalf("of %d, %d came to %+v", count, i, p.Outcome)
			}
		}
		for i, p := range h.do(expireAll(count)...) {
			if !p.Outcome.Applied {
				t.Errorf("%d came again, to %+v", i, p.Outcome)
			}
		}
		if wrote := h.machine.State().Sequence - before; wrote != count {
			t.Errorf("%d writes, want %d", wrote, count)
		}
	}
}

// This holds for atomic and non-atomic batches.
func TestABatchOverTheOutputBudgetHasNoEffect(t *testing.T) {
	const count, fit = 40, command.MaxOutput / command.MaxValue
	h := newHarness(t)
	h.now = 100
	h.large(count, true)
	for _, atomic := range []bool{true, false} {
		for _, n := range []int{count, fit} {
			before := h.machine.State().Sequence
			writes := expireAll(n)
			for i := range writes {
				writes[i].Session = command.Session{}
			}
			out := h.do(command.Command{Kind: command.Batch, Writes: writes, Atomic: atomic})[0].Outcome
			h.commit()
			wrote := h.machine.State().Sequence - before
			if fits := n <= fit; out.Applied != fits || (out.Writes[n-1].Refusal == effect.BatchTooLarge) == fits ||
				(wrote == uint64(n)) != fits || (!fits && wrote != 0) {
				t.Errorf("%d large values (atomic: %v): applied %v, last %+v, %d written", n, atomic, out.Applied, out.Writes[n-1], wrote)
			}
		}
	}
}
