package cli

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/studies/sweep"
)

func newSweep() *cobra.Command {
	var c sweep.Config
	cmd := &cobra.Command{
		Use:   "sweep",
		Short: "Show how the cost of an operation grows",
		Long: `Starts clusters of three stores and measures puts and gets with 1 to 4,096
callers, 1 to 256 shards, values of 16 B to 64 KiB, and 10,000 to 1,000,000
keys, one of these at a time.`,
		Args: cobra.NoArgs,
	}
	studyCommand(cmd, func(ctx context.Context, env studyEnv) (*result.Study, error) {
		c.Runner = env.Runner
		return sweep.Run(ctx, c)
	})
	s := cmd.Flags()
	s.StringSliceVar(&c.Only, "only", nil, "vary only these: "+strings.Join(sweep.Names(), ", "))
	s.IntSliceVar(&c.Points, "points", nil, "measure at these `numbers` instead; --only must name one thing")
	s.StringSliceVar(&c.Mixes, "mixes", []string{"put", "get"}, "`workloads` at each point: put, get, ycsb-a to ycsb-f")
	s.IntVar(&c.Callers, "callers", 0, "concurrent callers (default 256, or 1,024 where shards are varied)")
	s.IntVar(&c.Most, "most", 0, "skip points above this `number`; 0 skips none")
	s.IntVar(&c.Rounds, "rounds", 1, "how often each point is measured")
	s.DurationVar(&c.Window, "window", 4*time.Second, "how long each point is measured")
	return cmd
}
