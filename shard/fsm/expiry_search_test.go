package fsm

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/shard/command"
)

// putExpiring writes keys to a namespace, of which each expires spacingMs after the previous one.
func (h *harness) putExpiring(namespace string, count int, atMs, spacingMs uint64, value []byte) {
	for i := range count {
		key := fmt.Appendf(keyspace.Namespace{Name: namespace}.Prefix(), "k%d", i)
		h.entry = append(h.entry, &Proposal{Command: command.Command{
			Kind: command.Put, Key: key, Value: value, Expiry: command.Expiry{Lifetime: command.Until, Ms: atMs + uint64(i)*spacingMs},
		}})
		if len(h.entry) == command.MaxCommands {
			h.endEntry()
		}
	}
	h.commit()
}

// reapStep applies the commands of one search, and returns their keys.
func (h *harness) reapStep() (reaped [][]byte) {
	found, err := h.machine.Due(h.now, 1)
	if err != nil {
		h.t.Fatal(err)
	}
	for _, c := range found.Commands {
		h.do(c)
		for i := range c.Writes {
			reaped = append(reaped, c.Writes[i].Key)
		}
	}
	h.commit()
	return reaped
}

func TestAMassExpiryDoesNotDelayThatOfOtherNamespaces(t *testing.T) {
	const mass = 80 * MaxReap
	for name, c := range map[string]struct {
		greedy    []string
		spacingMs uint64
		steps     int
	}{
		"one deadline":             {[]string{"greedy"}, 0, 1},
		"one deadline in the root": {[]string{""}, 0, 1},
		"many deadlines":           {[]string{"greedy"}, 1, mass/maxPassedEntries + 1},
		"two namespaces":           {[]string{"greedy", "hungry"}, 0, maxCommandsAhead + 1},
	} {
		t.Run(name, func(t *testing.T) {
			h := stepHarness(t)
			for _, namespace := range c.greedy {
				h.putExpiring(namespace, mass, h.now+1, c.spacingMs, nil)
			}
			h.putExpiring("quiet", 1, h.now+mass+1, 0, nil)
			h.now += mass + 1
			for step := 1; h.machine.Expiries() > 0; step++ {
				reaped := h.reapStep()
				if len(reaped) == 0 || len(reaped) > 2*MaxReap {
					t.Fatalf("step %d removes %d keys", step, len(reaped))
				}
				if step > c.steps && bytes.Contains(bytes.Join(reaped, nil), []byte("quiet")) {
					t.Errorf("the quiet namespace has waited for %d steps, want at most %d", step, c.steps)
				}
			}
		})
	}
}

func TestAKeyThatExpiresDuringABacklogIsRemovedInTheNextStep(t *testing.T) {
	h := stepHarness(t)
	h.putExpiring("greedy", 8*MaxReap, h.now+1, 0, nil)
	h.now++
	for range 3 {
		h.reapStep()
		h.putExpiring("quiet", 1, h.now+1, 0, nil)
		h.now++
		if reaped := h.reapStep(); !bytes.Contains(reaped[len(reaped)-1], []byte("quiet")) {
			t.Fatalf("the step ends with %q", reaped[len(reaped)-1])
		}
	}
}

func TestAStepOfExpiryReadsFewLargeValuesButKeepsUpWithWriters(t *testing.T) {
	h := stepHarness(t)
	value := make([]byte, maxReapedBytes/4)
	h.putExpiring("greedy", 32, h.now+1, 0, value)
	h.now++
	if n := len(h.reapStep()); n != 4 {
		t.Errorf("a step removes %d large values, want 4", n)
	}
	h.putExpiring("writer", 5, h.now+1000, 0, value)
	if n := len(h.reapStep()); n != 4+2*5 {
		t.Errorf("after 5 writes, a step removes %d large values, want 14", n)
	}
}
