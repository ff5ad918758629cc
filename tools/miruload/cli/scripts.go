package cli

import (
	"context"
	"fmt"
	"os/exec"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/studies/scripts"
)

func newScripts() *cobra.Command {
	var c scripts.Config
	cmd := &cobra.Command{
		Use:   "scripts",
		Short: "Measure EVAL and MULTI beside Redis",
		Long: `Starts three stores with two routers, and a Redis with two replicas. Measures a
rate limiter in Lua, on many keys and on one, and a MULTI of two writes. Fails if
a call fails or an increment is lost.`,
		Args: cobra.NoArgs,
	}
	studyCommand(cmd, func(ctx context.Context, env studyEnv) (*result.Study, error) {
		c.Runner = env.Runner
		redis, err := exec.LookPath(c.Redis)
		if err != nil {
			return nil, fmt.Errorf("install redis-server or give --redis: %w", err)
		}
		c.Redis = redis
		return scripts.Run(ctx, c)
	})
	s := cmd.Flags()
	s.StringVar(&c.Redis, "redis", "redis-server", "`program` of Redis")
	s.IntVar(&c.Callers, "callers", 64, "connections, each with one call at a time")
	s.DurationVar(&c.Duration, "duration", 10*time.Second, "time of each of the nine measurements")
	return cmd
}
