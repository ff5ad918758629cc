// Package backup measures three things:
//   - how much a continuous backup slows a cluster's puts
//   - how far a standby cluster lags
//   - how quickly a large data set is backed up and restored
//
// Each measurement starts a new cluster, and stops it afterwards. A cluster cannot be reused, because its shards keep
// tracking changes for hours after a backup stops. It cannot be left running either, because its backup uses CPU even
// without any writes.
package backup

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Study declares the command `miruload backup`.
func Study(base *runner.Runner) runner.Study {
	r := &run{Runner: base}
	return runner.Study{
		Name:  "backup",
		Short: "Measure continuous backup, a standby's lag, and a large restore",
		Long: `Measures CPU per put and p99 with and without miructl backup follow, and the
follower's memory. Then the lag of a standby under the same load, and the rates
at which many keys are backed up and restored.`,
		Flags: func(f *runner.Flags) {
			runner.Numbers(f, &r.Shards, "shards", []int{16, 256}, "numbers of shards; the restore uses the first")
			runner.Number(f, &r.Every, "every", 10*time.Second, "interval of the deltas")
			runner.Number(f, &r.Deltas, "deltas", 2, "intervals that each measurement lasts")
			runner.Number(f, &r.Rounds, "rounds", 2, "measurements of the puts, with and without the backup")
			f.IntVar(&r.Callers, "callers", 256, "concurrent clients")
			f.Float64Var(&r.Rate, "rate", 0, "puts per second (default as many as the clients can)")
			runner.Number(f, &r.Keys, "keys", 100_000, "keys that the puts write")
			runner.Number(f, &r.ManyKeys, "many-keys", 10_000_000, "keys that are backed up and restored")
		},
		Run: r.setUp,
		Tables: []runner.Table{
			{Name: "puts", Measure: r.putsTable},
			{Name: "standby", Measure: r.standbyTable},
			{Name: "restore", Measure: r.restoreTable},
		},
	}
}

type run struct {
	*runner.Runner
	Shards          []int
	Every           time.Duration
	Deltas, Callers int
	Rate            float64
	Keys, ManyKeys  uint64

	// dir holds the backups.
	dir string
}

func (r *run) setUp(context.Context) (*result.Study, error) {
	dir, err := os.MkdirTemp("", "miruload-backups-")
	if err != nil {
		return nil, err
	}
	r.Defer(func() { _ = os.RemoveAll(dir) })
	r.dir = dir
	return &result.Study{Title: "Continuous backup", Intro: []string{
		fmt.Sprintf("miructl backup follow writes a delta every %v to a directory, without encryption. Keys have 16 B and values 100 B. "+
			"Each measurement has a new cluster of three stores.", r.Every),
	}}, nil
}
