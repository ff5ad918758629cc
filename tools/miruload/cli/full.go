package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/studies/big"
)

func newFull() *cobra.Command {
	var c big.FullConfig
	cmd := &cobra.Command{
		Use:   "full",
		Short: "Measure overwrites, gets from disk and restarts of a full store beside Kvrocks",
		Long: `Fills one store below the directory for temporary files (TMPDIR, which needs room
for twice the data), overwrites as many random keys as it holds, reads from disk,
and restarts it. Kvrocks gets the same puts and gets if it is installed.`,
		Args: cobra.MatchAll(cobra.NoArgs, func(*cobra.Command, []string) error { return c.Validate() }),
	}
	studyCommand(cmd, func(ctx context.Context, env studyEnv) (*result.Study, error) {
		c.Runner = env.Runner
		return big.RunFull(ctx, c)
	})
	s := cmd.Flags()
	s.IntVar(&c.Keys, "keys", 3_000_000, "keys to load")
	s.IntVar(&c.ValueBytes, "value-size", 1024, "`bytes` of a value")
	s.IntSliceVar(&c.Shards, "shards", []int{16, 64, 256}, "measure a store with each of these `numbers` of shards")
	s.Int64Var(&c.MemoryBytes, "memory", 4<<30, "`bytes` of the store's memory")
	s.StringVar(&c.Kvrocks, "kvrocks", "kvrocks", "`program` of Kvrocks")
	return cmd
}
