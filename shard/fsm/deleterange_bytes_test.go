package fsm

import (
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
)

func TestAClientsRangeDeletionReadsFewLargeValuesInOneStep(t *testing.T) {
	for at, want := range map[level.Level]uint32{level.Flushes - 1: 6, level.Flushes: 4} {
		h := stepHarness(t)
		h.machine.state.Level = at
		for _, name := range "abcdef" {
			h.do(command.Command{Kind: command.Put, Key: []byte(string(name)), Value: make([]byte, maxClientDeletedBytes/4)})
		}
		h.commit()
		got := h.expect(0, command.Command{Kind: command.DeleteRange, Key: []byte("a"), Value: []byte("z"), Number: command.MaxDeletes})
		if got.Deleted != want || (got.ResumeKey == "e") != (want == 4) {
			t.Errorf("level %d: got %+v, want %d keys", at, got, want)
		}
	}
}
