package shard

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/shard/command"
)

// large fills keys with values of the maximum size, and optionally commits them.
func (h *harness) large(keys int, commit bool) {
	value := []byte(strings.Repeat("v", command.MaxValue))
	for i := range keys {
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

func expireAll(keys int) (all []command.Command) {
	for i := range keys {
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
	const keys, fit = 40, command.MaxOutput / command.MaxValue
	for _, alone := range []bool{true, false} {
		h := newHarness(t)
		h.now = 100
		h.large(keys, alone)
		before := h.machine.State().Sequence
		for i, p := range h.do(expireAll(keys)...) {
			if refusal := p.Outcome.Refusal; (refusal == EntryBudgetExceeded) != (i >= fit) || p.Outcome.Applied != (i < fit) {
				t.Fatalf("of %d, %d came to %+v", keys, i, p.Outcome)
			}
		}
		for i, p := range h.do(expireAll(keys)...) {
			if !p.Outcome.Applied {
				t.Errorf("%d came again, to %+v", i, p.Outcome)
			}
		}
		if wrote := h.machine.State().Sequence - before; wrote != keys {
			t.Errorf("%d writes, want %d", wrote, keys)
		}
	}
}

// This holds for atomic and non-atomic batches.
func TestABatchOverTheOutputBudgetHasNoEffect(t *testing.T) {
	const keys, fit = 40, command.MaxOutput / command.MaxValue
	h := newHarness(t)
	h.now = 100
	h.large(keys, true)
	for _, atomic := range []bool{true, false} {
		for _, n := range []int{keys, fit} {
			before := h.machine.State().Sequence
			writes := expireAll(n)
			for i := range writes {
				writes[i].Session = command.Session{}
			}
			out := h.do(command.Command{Kind: command.Batch, Writes: writes, Atomic: atomic})[0].Outcome
			h.commit()
			wrote := h.machine.State().Sequence - before
			if fits := n <= fit; out.Applied != fits || (out.Writes[n-1].Refusal == BatchTooLarge) == fits || (wrote == uint64(n)) != fits || !fits && wrote != 0 {
				t.Errorf("%d large values (atomic: %v): applied %v, last %+v, %d written", n, atomic, out.Applied, out.Writes[n-1], wrote)
			}
		}
	}
}
