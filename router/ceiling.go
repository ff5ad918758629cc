package router

import (
	"cmp"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/process/memory"
)

// ceiling keeps the router within its memory limit, and reports how the memory is used.
//
// Each component counts the memory that it holds for clients against a budget. These counts are only estimates, and
// omit small allocations. So the ceiling also watches the size of Go's live heap. While the heap is too large, no
// component may take more memory from its budget.
type ceiling struct {
	*budget.Ceiling

	maxLive memory.Size
	log     *slog.Logger
	ballast []byte // see [memory.Router.Ballast]
}

// openCeiling creates the ceiling. It must run before any component with a memory budget is created.
func (r *Router) openCeiling(*prometheus.Registry) error {
	if plan := r.config.Memory; plan != nil {
		r.ceiling = &ceiling{maxLive: plan.MaxLive(), log: r.config.Log, ballast: make([]byte, plan.Ballast())}
		r.ceiling.Ceiling, r.accounts = plan.NewCeiling()
	}
	return nil
}

// registerCeiling registers metrics for each memory budget, and for the ceiling. It must run after all components with
// a memory budget are created.
func (r *Router) registerCeiling(registry *prometheus.Registry) error {
	c := r.ceiling
	if c == nil {
		return nil
	}
	registry.MustRegister(
		gauge("memory_ceiling_bytes", "Bytes that all memory budgets may hold together.", asFloat(c.MaxBytes)),
		gauge("memory_free_bytes", "Bytes by which the memory budgets can still grow beyond their reserves.", asFloat(c.FreeBytes)),
	)
	for _, a := range c.Accounts() {
		prometheus.WrapRegistererWith(prometheus.Labels{"budget": a.Name()}, registry).MustRegister(
			gauge("memory_used_bytes", "Bytes that a memory budget holds.", asFloat(a.UsedBytes)),
			gauge("memory_limit_bytes", "Bytes that a memory budget could hold now: its own limit, or what the others leave.", asFloat(a.LimitBytes)),
			prometheus.NewCounterFunc(prometheus.CounterOpts{
				Name: "miruvor_router_memory_denials_total", Help: "Times that a budget could not grow because the router's memory was full.",
			}, asFloat(a.Denials)),
		)
	}
	return nil
}

func asFloat(value func() int64) func() float64 { return func() float64 { return float64(value()) } }

// run measures the live heap after each garbage collection. While the heap exceeds c.maxLive, it freezes the router's
// memory budgets, so that their usage cannot grow. It returns when the given channel is closed.
func (c *ceiling) run(stopping <-chan struct{}) {
	var denials int64
	var warned time.Time
	collected := memory.NextCollection()
	for {
		select {
		case <-stopping:
			return
		case <-collected:
			collected = memory.NextCollection()
		case <-time.After(remeasureAfter):
			// Force a garbage collection if the memory budgets are frozen or have refused requests. A router that
			// refuses work makes little garbage, so Go might not collect for a long time. But the router may need a
			// collection to recover:
			//   - Only a collection measures the live heap again.
			//   - The unsent responses of a broken connection stay charged to a budget until they are collected.
			if c.Frozen() || c.denials() > denials {
				runtime.GC()
			}
		}
		live := memory.Live()
		c.SetFrozen(live > c.maxLive)
		before := denials
		denials = c.denials()
		if denials > before && time.Since(warned) >= memoryWarningEvery {
			warned = time.Now()
			c.warn(live)
		}
	}
}

func (c *ceiling) denials() (sum int64) {
	for _, a := range c.Accounts() {
		sum += a.Denials()
	}
	return sum
}

func (c *ceiling) warn(live memory.Size) {
	var parts []memory.Part
	for _, a := range c.Accounts() {
		parts = append(parts, memory.Part{Name: a.Name(), Size: memory.Size(a.UsedBytes())})
	}
	slices.SortFunc(parts, func(a, b memory.Part) int { return cmp.Compare(b.Size, a.Size) })
	var largest []string
	for _, part := range parts[:min(3, len(parts))] {
		largest = append(largest, fmt.Sprintf("%s:%dMiB", part.Name, part.Size/memory.MiB))
	}
	c.log.Warn("the memory is full, so this router delays or refuses work", "largest_budgets", largest,
		"ceiling", memory.Size(c.MaxBytes()), "live_heap", live/memory.MiB*memory.MiB, "max_live_heap", c.maxLive,
		"remedy", "look for clients that do not read their responses, raise --memory, or add routers")
}
