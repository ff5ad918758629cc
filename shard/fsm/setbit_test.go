package fsm

import (
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/internal/past"
)

func TestASetBitThatChangesNothingKeepsTheVersionFromTheFourthLevel(t *testing.T) {
	for _, l := range []level.Level{past.Txn, past.Split} {
		h := txnHarness(t)
		h.machine.state.Level = l
		version := uint64(0)
		for _, step := range []struct {
			offset  int64
			bit     string
			changes bool
		}{{0, "0", true}, {0, "0", false}, {0, "1", true}, {0, "1", false}, {8, "0", true}} {
			out := h.applyAlone(command.Command{Kind: command.SetBit, Key: []byte("k"), Number: step.offset, Value: []byte(step.bit)})
			if !out.Applied || (out.Version != version) != (step.changes || l < past.Split) {
				t.Errorf("level %d, %+v after version %d: %+v", l, step, version, out)
			}
			version = out.Version
		}
	}
}
