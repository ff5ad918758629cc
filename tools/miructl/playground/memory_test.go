package playground

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/text/input"
)

func TestMemoryIsDividedAmongTheProcesses(t *testing.T) {
	for available, want := range map[memory.Size]memory.Size{1000: 1920, 3000: 3000, 64_000: 4480} {
		c := Config{}.withDefaults()
		c.Memory = c.defaultMemory(available * memory.MiB)
		p, err := newPlan(c, t.TempDir(), t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		var sum memory.Size
		var one input.Memory
		for _, n := range p.nodes() {
			for _, arg := range n.spec.Args {
				if text, ok := strings.CutPrefix(arg, "--memory="); ok && one.Set(text) == nil {
					sum += one.Size
				}
			}
		}
		if sum != want*memory.MiB {
			t.Errorf("of %d MiB the processes get %v, want %d MiB", available, sum, want)
		}
	}
	if err := (Config{Memory: 1 << 30}).withDefaults().validate(); err == nil || !strings.Contains(err.Error(), "at least 1920MiB") {
		t.Error(err)
	}
}
