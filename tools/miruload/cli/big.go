package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/studies/big"
)

func newBig() *cobra.Command {
	var c big.Config
	cmd := &cobra.Command{
		Use:   "big",
		Short: "Measure a store with more keys than its caches hold",
		Long: `Starts a cluster of three stores below the directory for temporary files (TMPDIR;
10,000,000 keys take about 6 GB there), loads keys, kills and restarts all
stores, reads at random and scans. The report shows memory and disk over time.`,
		Args: cobra.NoArgs,
	}
	studyCommand(cmd, func(ctx context.Context, env studyEnv) (*result.Study, error) {
		c.Runner = env.Runner
		return big.Run(ctx, c)
	})
	s := cmd.Flags()
	s.Uint64Var(&c.Keys, "keys", 10_000_000, "keys to load")
	s.IntVar(&c.KeyBytes, "key-size", 16, "`bytes` of a key")
	s.IntVar(&c.ValueBytes, "value-size", 100, "`bytes` of a value")
	s.IntVar(&c.Callers, "callers", 256, "callers that load and read")
	s.DurationVar(&c.Window, "window", 30*time.Second, "how long reads and scans are measured")
	return cmd
}
