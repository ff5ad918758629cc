package cli

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/studies/backup"
)

func newBackup() *cobra.Command {
	var c backup.Config
	cmd := &cobra.Command{
		Use:   "backup",
		Short: "Measure continuous backup, a standby's lag, and a large restore",
		Long: `Measures CPU per put and p99 with and without miructl backup follow, and the
follower's memory. Then the lag of a standby under the same load, and the rates
at which many keys are backed up and restored.`,
		Args: cobra.NoArgs,
	}
	studyCommand(cmd, func(ctx context.Context, env studyEnv) (*result.Study, error) {
		c.Runner = env.Runner
		return backup.Run(ctx, c)
	})
	s := cmd.Flags()
	s.StringSliceVar((*[]string)(&c.Only), "only", nil, "`tables` to measure: "+strings.Join(backup.Tables, ", ")+" (default all)")
	s.IntSliceVar(&c.Shards, "shards", []int{16, 256}, "numbers of shards; the restore uses the first")
	s.DurationVar(&c.Every, "every", 10*time.Second, "interval of the deltas")
	s.IntVar(&c.Deltas, "deltas", 2, "intervals that each measurement lasts")
	s.IntVar(&c.Rounds, "rounds", 2, "measurements of the puts, with and without the backup")
	s.IntVar(&c.Callers, "callers", 256, "concurrent clients")
	s.Float64Var(&c.Rate, "rate", 0, "puts per second (default as many as the clients can)")
	s.Uint64Var(&c.Keys, "keys", 100_000, "keys that the puts write")
	s.Uint64Var(&c.ManyKeys, "many-keys", 10_000_000, "keys that are backed up and restored")
	return cmd
}
