package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/studies/failover"
)

func newFailover() *cobra.Command {
	var c failover.Config
	cmd := &cobra.Command{
		Use:   "failover",
		Short: "Measure how long shards cannot be written when a leader dies",
		Long: `Starts a cluster of three stores under write load. Each round kills the store that
leads most shards (or stops it gracefully, with --planned) and restarts it. The
report shows how long each of its shards was unavailable.`,
		Args: cobra.NoArgs,
	}
	studyCommand(cmd, func(ctx context.Context, env studyEnv) (*result.Study, error) {
		c.Runner = env.Runner
		return failover.Run(ctx, c)
	})
	s := cmd.Flags()
	s.IntVar(&c.Rounds, "rounds", 100, "number of failovers")
	s.BoolVar(&c.Planned, "planned", false, "stop the store gracefully instead of killing it")
	s.IntVar(&c.Callers, "callers", 64, "number of background writers")
	return cmd
}
