package fsm

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/shard/command"
)

// due returns the command of a search for expired keys, or nil.
func (h *harness) due() (*command.Command, error) {
	found, err := h.machine.Due(h.now, 1)
	if len(found.Commands) == 0 {
		return nil, err
	}
	return &found.Commands[0], err
}

func TestASearchFindsEveryKeyOfOneDeadline(t *testing.T) {
	h := stepHarness(t)
	deadline := command.Expiry{Lifetime: command.Until, Ms: h.now + 1000}
	put := func(key string) { h.do(command.Command{Kind: command.Put, Key: []byte(key), Expiry: deadline}) }
	search := func(commands int, first string, more bool) []command.Command {
		t.Helper()
		h.commit()
		found, err := h.machine.Due(deadline.Ms, commands)
		if err != nil || len(found.Commands) != commands || string(found.Commands[0].Writes[0].Key) != first || found.More != more {
			t.Fatalf("got %d commands, more=%v, %v; want %d from %s on", len(found.Commands), found.More, err, commands, first)
		}
		return found.Commands
	}
	for i := range 3*MaxReap - 1 {
		put(fmt.Sprintf("k%03d", i))
	}
	search(2, "k000", true) // these commands are lost
	search(2, "k000", true)
	put("a") // lies before the place at which the search would resume
	h.now = deadline.Ms
	h.do(search(2, "a", true)...)
	h.do(search(1, "k511", false)...)
	if left := h.machine.Expiries(); left != 0 {
		t.Errorf("%d keys are left", left)
	}
}
