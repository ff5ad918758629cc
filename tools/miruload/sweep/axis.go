package sweep

import (
	"fmt"

	"github.com/miruvor/miruvor/tools/miruload/load"
)

// axis is what is varied. A point sets it in the load, or in the flags of the
// playground; then each point has a cluster of its own.
type axis struct {
	name, unit string
	points     []int
	callers    int                     // 0 if they are varied
	load       func(*load.Config, int) // nil: the load stays
	flags      func(int) []string      // nil: one cluster serves all points
	// asked compares the cost at two points; nil if nothing is asked of it.
	asked *growth
}

// growth bounds the ratio of the costs at two points.
type growth struct {
	from, to int
	most     float64
}

// Values of the parameters that are not varied.
const (
	keys       = 100_000
	valueBytes = 100
	callers    = 256
	many       = 1024 // where shards are varied: enough to keep all busy
)

func axes() []axis {
	return []axis{
		{
			name: "callers", unit: "callers", points: []int{1, 4, 16, 64, 256, 1024, 4096},
			load: func(c *load.Config, n int) { c.Callers = n },
		},
		{
			name: "shards", unit: "shards", points: []int{1, 4, 8, 16, 64, 256}, callers: many,
			flags: func(n int) []string { return []string{fmt.Sprintf("--shards=%d", n)} },
			asked: &growth{8, 64, 1.3},
		},
		{
			name: "value", unit: "bytes of a value", points: []int{16, 128, 1 << 10, 8 << 10, 64 << 10}, callers: callers,
			load: func(c *load.Config, n int) {
				c.ValueBytes = n
				// The same bytes for every size: a fifth of a gigabyte.
				c.Keys = uint64(min(keys, 200<<20/n))
			},
		},
		{
			name: "keys", unit: "keys", points: []int{10_000, 100_000, 1_000_000}, callers: callers,
			load: func(c *load.Config, n int) { c.Keys = uint64(n) },
			// Each point has its own cluster, so that it inherits no data from smaller ones.
			flags: func(int) []string { return nil },
			asked: &growth{10_000, 1_000_000, 2},
		},
	}
}

// Names lists what can be varied.
func Names() []string {
	var names []string
	for _, a := range axes() {
		names = append(names, a.name)
	}
	return names
}
