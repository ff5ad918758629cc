// Package recording measures what a put costs more while its shard records changes for watches.
//
// Shards stop recording only after --feed-retain, so one cluster cannot alternate quickly. Four
// equal clusters run side by side instead, and take short turns under load: one that does not record,
// another such as the control, one that only records, and one with a watch on keys that are never
// written. A cluster is charged for the whole round, so that trims and compactions count even
// outside its turn.
package recording

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// Config describes a run.
type Config struct {
	BinDir     string // of miructl and the daemons
	ValueBytes []int  // in this order
	Callers    []int
	Keys       int
	Turn       time.Duration // of one cluster in one round
	Rounds     int           // for each size and number of callers, after one as warm-up
	Out        io.Writer     // for progress messages
}

const maxCallers = 1 << 16

func (c Config) validate() error {
	switch {
	case len(c.ValueBytes) == 0 || slices.Min(c.ValueBytes) < 1 || slices.Max(c.ValueBytes) > command.MaxValue:
		return fmt.Errorf("--value-sizes is %v: give sizes of 1 to %d bytes", c.ValueBytes, command.MaxValue)
	case len(c.Callers) == 0 || slices.Min(c.Callers) < 1 || slices.Max(c.Callers) > maxCallers:
		return fmt.Errorf("--callers is %v: give numbers of 1 to %d", c.Callers, maxCallers)
	case c.Keys < 1 || c.Rounds < 1 || c.Turn <= 0:
		return fmt.Errorf("--keys is %d, --rounds is %d and --turn is %v: give positive values", c.Keys, c.Rounds, c.Turn)
	}
	return nil
}

// The roles of the clusters.
const (
	plain = iota
	recording
	watched
	control
	roles
)

// orders lets each cluster follow each other one equally often.
var orders = [][roles]int{{0, 1, 3, 2}, {1, 2, 0, 3}, {2, 3, 1, 0}, {3, 0, 2, 1}}

// cost is the CPU time per put in microseconds, by the kind of server and as result.Total.
type cost map[string]float64

// cell is one size with one number of callers.
type cell struct {
	valueBytes, callers int
	rounds              [][roles]cost
}

// Run starts the clusters, measures each cell, and stops them.
func Run(ctx context.Context, c Config) (*result.Study, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	began := time.Now()
	var sides [roles]*side
	for role := range sides {
		s, err := startSide(ctx, c.BinDir)
		if err != nil {
			return nil, err
		}
		defer s.stop()
		sides[role] = s
	}
	if err := sides[watched].watch(); err != nil {
		return nil, err
	}
	recorder := unwatched{cluster: sides[recording].cluster, binDir: c.BinDir}
	var cells []cell
	for _, size := range c.ValueBytes {
		for _, callers := range c.Callers {
			fmt.Fprintf(c.Out, "%d B, %d callers\n", size, callers)
			one := cell{valueBytes: size, callers: callers}
			for n := range 1 + c.Rounds {
				if time.Since(recorder.renewed) > renewEvery {
					if err := recorder.renew(ctx); err != nil {
						return nil, err
					}
				}
				costs, err := runRound(ctx, c, sides, one, orders[n%len(orders)])
				if err != nil {
					return nil, err
				}
				one.rounds = append(one.rounds, costs)
			}
			one.rounds = one.rounds[1:]
			cells = append(cells, one)
		}
	}
	if err := errors.Join(sides[watched].checkWatch(ctx), recorder.renew(ctx)); err != nil {
		return nil, err
	}
	s := study(c, cells)
	s.Stamp(began)
	return s, nil
}

func runRound(ctx context.Context, c Config, sides [roles]*side, one cell, order [roles]int) (costs [roles]cost, err error) {
	var before [roles][]usage.Sample
	for role, s := range sides {
		if before[role], err = usage.Take(s.cluster.Processes); err != nil {
			return costs, err
		}
	}
	var runs [roles]result.Run
	for _, role := range order {
		if runs[role].Operations, err = sides[role].load(ctx, c, one); err != nil {
			return costs, err
		}
	}
	for role, s := range sides {
		after, err := usage.Take(s.cluster.Processes)
		spent, differs := usage.Between(before[role], after)
		if err := errors.Join(err, differs); err != nil {
			return costs, err
		}
		runs[role].Charge(spent)
		costs[role] = runs[role].CPUPerOp
	}
	return costs, nil
}
