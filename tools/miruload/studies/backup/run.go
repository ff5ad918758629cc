// Package backup measures what a continuous backup costs the puts of its cluster, how far a standby is
// behind, and how fast many keys are backed up and restored.
//
// Shards go on recording for hours after a follower has stopped, and an idle follower still makes cuts. So
// each measurement has a new cluster, and no other runs beside it.
package backup

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Tables are the names for Config.Only.
var Tables = []string{"puts", "standby", "restore"}

// Config describes a run.
type Config struct {
	*runner.Runner
	Only    runner.Only
	Shards  []int
	Every   time.Duration // between two deltas
	Deltas  int           // in one measurement
	Rounds  int
	Callers int
	Rate    float64 // of the puts; 0 is a closed loop
	// Keys are those that the puts write, and ManyKeys those that are backed up and restored.
	Keys, ManyKeys uint64
}

// The load, the playground and the follower check the rest.
func (c Config) validate() error {
	switch {
	case len(c.Shards) == 0 || slices.Min(c.Shards) < 1:
		return fmt.Errorf("--shards is %v: give positive numbers", c.Shards)
	case c.Every <= 0 || c.Deltas < 1 || c.Rounds < 1:
		return fmt.Errorf("--every is %v, --deltas is %d and --rounds is %d: give positive values", c.Every, c.Deltas, c.Rounds)
	case c.Keys == 0 || c.ManyKeys == 0:
		return fmt.Errorf("--keys is %d and --many-keys is %d: give positive numbers", c.Keys, c.ManyKeys)
	}
	return c.Only.Check(Tables)
}

// run is the state of Run.
type run struct {
	Config
	dir string // holds the backups
}

// Run measures the selected tables.
func Run(ctx context.Context, c Config) (*result.Study, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "miruload-backups-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	r := &run{Config: c, dir: dir}
	s := &result.Study{Title: "Continuous backup", Intro: []string{
		fmt.Sprintf("miructl backup follow writes a delta every %v to a directory, without encryption. Keys have 16 B and values 100 B. "+
			"Each measurement has a new cluster of three stores.", c.Every),
	}}
	return c.Only.AddTables(ctx, s, Tables, r.putsTable, r.standbyTable, r.restoreTable)
}
