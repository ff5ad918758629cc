package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/studies/scan"
)

func newScan() *cobra.Command {
	var c scan.Config
	cmd := &cobra.Command{
		Use:   "scan",
		Short: "Show that scans hold the router's memory flat",
		Long: `Starts a cluster of three stores below the directory for temporary files (TMPDIR;
5,000,000 keys take about 2 GB there), loads keys, and scans all of them by gRPC,
HTTP and the Redis protocol while it looks at the router's memory. Exit code 6 if
that grows by more than --most-growth.`,
		Args: cobra.NoArgs,
	}
	studyCommand(cmd, func(ctx context.Context, env studyEnv) (*result.Study, error) {
		c.Runner = env.Runner
		r, err := scan.Run(ctx, c)
		if err != nil {
			return nil, err
		}
		if r.Grown != nil {
			return r.Study, negative{r.Grown}
		}
		return r.Study, nil
	})
	s := cmd.Flags()
	s.Uint64Var(&c.Keys, "keys", 5_000_000, "keys to load")
	s.IntVar(&c.KeyBytes, "key-size", 16, "`bytes` of a key")
	s.IntVar(&c.ValueBytes, "value-size", 32, "`bytes` of a value")
	s.Int64Var(&c.MostGrowth, "most-growth", 64<<20, "`bytes` by which the router may grow during a scan")
	return cmd
}
