package daemon

import (
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"
	"slices"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/text/input"
)

// Memory says how a daemon uses --memory.
type Memory struct {
	Min memory.Size
	// Divide distributes the total memory among the daemon's caches and buffers. It does not change a size that the
	// user has set with a flag. If Divide is nil, the daemon has no memory limit.
	Divide func(total memory.Size) memory.Plan
}

func (m Memory) check(given memory.Size) error {
	if given != 0 && given < m.Min {
		return fmt.Errorf("--memory is %v: give at least %v, with a unit such as MiB or GiB", given, m.Min)
	}
	return nil
}

// apply divides the daemon's memory among its caches and buffers, sets Go's memory limit, and logs the plan. It
// returns the total that it has divided.
//
// It warns in two cases:
//   - The plan needs more memory than there is. This is no error, because the buffers may never fill up.
//   - Other daemons may compete for the memory. The second argument names those that the configuration file mentions.
func (m Memory) apply(given input.Memory, configured []string, log *slog.Logger) memory.Size {
	if m.Divide == nil {
		return 0
	}
	available, source := memory.Available()
	total, from := available, source
	if size := given.Of(available); size != 0 {
		total, from = max(size, m.Min), "--memory"
	} else {
		warnOfSharing(source, configured, neighbours(os.DirFS("/proc"), os.Getpid(), source == memory.Cgroup), log)
	}
	divided := max(total, m.Min)
	plan := m.Divide(divided)
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(plan.Go))
	} else if limit := debug.SetMemoryLimit(-1); limit < 1<<60 { // a larger value means that the limit is "off"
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
	return divided
}

// warnOfSharing warns if this daemon plans to use all available memory although other daemons may need some of it.
//
// This is not an error, because the evidence is unreliable. Daemons in the configuration file may run on other
// machines. The list of running daemons misses those that start later.
func warnOfSharing(source string, configured, running []string, log *slog.Logger) {
	if len(running) > 0 || (len(configured) > 0 && source == memory.Machine) {
		log.Warn("this process plans all the memory, but other daemons may share it", "from", source, "running", running, "configured", configured,
			"remedy", "give each its own --memory, such as 60% for the store, 20% for the router and 10% for the placement driver, or 100% if it runs alone")
	}
}
