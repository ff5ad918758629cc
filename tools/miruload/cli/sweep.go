package cli

import (
	"context"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/sweep"
)

func newSweep() *cobra.Command {
	var c sweep.Config
	var dir string
	cmd := &cobra.Command{
		Use:   "sweep",
		Short: "Show how the cost of an operation grows",
		Long: `Starts clusters of three stores and measures puts and gets with 1 to 4,096
callers, 1 to 256 shards, values of 16 B to 64 KiB, and 10,000 to 1,000,000
keys, one of these at a time.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c.Out = cmd.ErrOrStderr()
			return study(cmd.Context(), cmd.OutOrStdout(), filepath.Join(dir, "sweep"), &c.BinDir, func(ctx context.Context) (*result.Study, error) {
				return sweep.Run(ctx, c)
			})
		},
	}
	s := cmd.Flags()
	s.StringVar(&dir, "dir", "bench", "`directory` that the report is written to")
	s.StringVar(&c.BinDir, "bin-dir", "", "`directory` of miructl and the daemons (default that of miruload)")
	s.StringSliceVar(&c.Only, "only", nil, "vary only these: "+strings.Join(sweep.Names(), ", "))
	s.IntVar(&c.Most, "most", 0, "skip points above this `number`; 0 skips none")
	s.IntVar(&c.Rounds, "rounds", 1, "how often each point is measured")
	s.DurationVar(&c.Window, "window", 4*time.Second, "how long each point is measured")
	return cmd
}
