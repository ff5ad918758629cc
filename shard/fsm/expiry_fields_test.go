package fsm

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/internal/past"
)

// C11: a thousand deletions could otherwise each take a step of reaping in one entry.
func TestNoFieldIsReapedBeyondTheBudgetOfAnEntry(t *testing.T) {
	h := newHarness(t)
	h.now = 100
	h.machine.state.Level = past.FieldExpiry
	h.large(1, false)
	words := [][]byte{[]byte("a"), nil, []byte("b"), nil}
	h.do(opOf(command.Collection, "h", collection.Op{Code: collection.HSet, Args: words}),
		opOf(command.Collection, "h", collection.Op{Code: collection.HExpire, Ints: []int64{1}, Args: words[:1]}))
	h.now++

	rewrite := command.Command{Kind: command.Expire, Key: []byte("0"), Expiry: command.Expiry{Lifetime: command.For, Ms: 1000}}
	remove := command.Command{Kind: command.Delete, Key: []byte("h")}
	entry := h.do(append(slices.Repeat([]command.Command{rewrite}, command.MaxOutput/command.MaxValue), remove)...)
	if out := entry[len(entry)-1].Outcome; out.Refusal != effect.EntryBudgetExceeded {
		t.Errorf("in a full entry, the deletion has the outcome %+v", out)
	}
	if out := h.do(remove)[0].Outcome; !out.Existed {
		t.Errorf("in the next, it has %+v", out)
	}
}
