package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/studies/fairness"
)

func newFairness() *cobra.Command {
	var c fairness.Config
	cmd := &cobra.Command{
		Use:   "fairness",
		Short: "Measure one user's small commands beside a heavy user",
		Long: `Starts three stores with a router and users. One user sends small commands at a
fixed rate. Another searches a long list, reads a large one from many clients, or
runs endless scripts, with and without a quota.`,
		Args: cobra.NoArgs,
	}
	studyCommand(cmd, func(ctx context.Context, env studyEnv) (*result.Study, error) {
		c.Runner = env.Runner
		return fairness.Run(ctx, c)
	})
	s := cmd.Flags()
	s.StringVar(&c.Only, "only", "", "run only the cases whose name contains this `text`")
	s.IntVar(&c.Elements, "elements", 1_000_000, "length of the long list")
	s.IntVar(&c.Clients, "clients", 300, "connections of the heavy user, in the cases with many")
	s.DurationVar(&c.Duration, "duration", 6*time.Second, "time of each case")
	s.StringArrayVar(&c.PlaygroundFlags, "playground-flag", nil, "further `flag` for the playground, such as --shards=64; repeatable")
	return cmd
}
