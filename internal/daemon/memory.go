package daemon

import (
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"
	"slices"

	"github.com/miruvor/miruvor/internal/memory"
)

// Memory says how a daemon uses --memory.
type Memory struct {
	Min memory.Size
	// Divide sets the budgets that no flag has set. Nil: the daemon has no limit.
	Divide func(total memory.Size) memory.Plan
}

func (m Memory) check(given memory.Size) error {
	if given != 0 && given < m.Min {
		return fmt.Errorf("--memory is %v: give at least %v, with a unit such as MiB or GiB", given, m.Min)
	}
	return nil
}

// apply divides the memory, sets Go's limit and logs the result. Too little memory is only a
// warning: the process may never see the load that fills its buffers.
func (m Memory) apply(given memory.Size, log *slog.Logger) {
	if m.Divide == nil {
		return
	}
	available, source := memory.Available()
	total, from := available, source
	if given != 0 {
		total, from = given, "--memory"
	}
	plan := m.Divide(max(total, m.Min))
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(plan.Go))
	} else if limit := debug.SetMemoryLimit(-1); limit < 1<<60 { // else it is "off"
		plan.Go = memory.Size(limit)
	}
	line := []any{"memory", total, "from", from, "cores", runtime.GOMAXPROCS(0), "planned", plan.Total(), "go_limit", plan.Go}
	for _, part := range slices.Concat(plan.Within, plan.Outside) {
		line = append(line, part.Name, part.Size)
	}
	log.Info("resource limits", line...)
	if available != 0 && available < total {
		total, from = available, source
	}
	if plan.Total() > total {
		log.Warn("this process may run out of memory under load", "planned", plan.Total(), "memory", total, "from", from,
			"remedy", fmt.Sprintf("give it more memory (at least %v), or lower --memory and the flags that size caches and buffers", m.Min))
	}
}
