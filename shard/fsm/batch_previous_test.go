package fsm

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/shard/command"
)

func TestABatchHoldsOnlyThePreviousValuesThatItCanReturn(t *testing.T) {
	value := make([]byte, command.MaxValue)
	swap := command.Command{Kind: command.Put, Key: []byte("k"), Value: value[:command.MaxValue/2], ReturnPrevious: true}
	failing := command.Command{Kind: command.Put, Key: []byte("k"), Condition: command.Condition{Guard: command.IfAbsent}}
	for _, c := range []struct {
		atomic bool
		kept   []int // in MiB
	}{
		{false, []int{4, 2, 2, 0, 2, 2, 2, 2, 0}},
		{true, []int{0, 0, 0, 0, 2, 2, 2, 2, 0}}, // the rollback leaves room for the values of the failed writes
	} {
		h := stepHarness(t)
		h.applyAlone(command.Command{Kind: command.Put, Key: []byte("k"), Value: value})
		last := swap
		last.Value = swap.Value[1024:] // so that the batch stays within its limit
		writes := append([]command.Command{swap, swap, swap, last}, slices.Repeat([]command.Command{failing}, 5)...)
		out := h.applyAlone(command.Command{Kind: command.Batch, Atomic: c.atomic, Writes: writes})
		kept := make([]int, len(out.Writes))
		for i, w := range out.Writes {
			if w.Previous != nil {
				kept[i] = (len(w.Previous.Value) + 1024) >> 20
			}
		}
		if !slices.Equal(kept, c.kept) {
			t.Errorf("atomic: %t: it holds %v MiB, want %v", c.atomic, kept, c.kept)
		}
		if want := 5 * len(last.Value); out.BytesReturned() < want { // it decides the outcomes of later commands
			t.Errorf("%d bytes count as returned, want at least %d", out.BytesReturned(), want)
		}
	}
}
