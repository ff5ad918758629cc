package router

import (
	"log/slog"
	"runtime"
	"testing"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestMemoryThatNoBudgetCountsFreezesTheCeilingWhileItIsHeld(t *testing.T) {
	runtime.GC()
	c := &ceiling{Ceiling: budget.NewCeiling(1), maxLive: memory.Live() + 32*memory.MiB, log: slog.New(slog.DiscardHandler)}
	go c.run(t.Context().Done())
	held := make([]byte, c.maxLive)
	waittest.Until(t, "the ceiling is frozen", func() bool {
		runtime.GC()
		return c.Frozen()
	})
	runtime.KeepAlive(held)
	waittest.Until(t, "the idle router notices that the memory is free", func() bool { return !c.Frozen() })
}
