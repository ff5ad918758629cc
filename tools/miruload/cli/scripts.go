package cli

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/scripts"
)

func newScripts() *cobra.Command {
	var c scripts.Config
	var dir string
	cmd := &cobra.Command{
		Use:   "scripts",
		Short: "Measure EVAL and MULTI beside Redis",
		Long: `Starts three stores with two routers, and a Redis with two replicas. Measures a
rate limiter in Lua, on many keys and on one, and a MULTI of two writes. Fails if
a call fails or an increment is lost.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if c.Redis, err = exec.LookPath(c.Redis); err != nil {
				return fmt.Errorf("install redis-server or give --redis: %w", err)
			}
			c.Out = cmd.ErrOrStderr()
			return study(cmd.Context(), cmd.OutOrStdout(), filepath.Join(dir, "scripts"), &c.BinDir,
				func(ctx context.Context) (*result.Study, error) { return scripts.Run(ctx, c) })
		},
	}
	s := cmd.Flags()
	s.StringVar(&dir, "dir", "bench", "`directory` that the report is written to")
	s.StringVar(&c.BinDir, "bin-dir", "", "`directory` of miructl and the daemons (default that of miruload)")
	s.StringVar(&c.Redis, "redis", "redis-server", "`program` of Redis")
	s.IntVar(&c.Callers, "callers", 64, "connections, each with one call at a time")
	s.DurationVar(&c.Duration, "duration", 10*time.Second, "time of each of the nine measurements")
	return cmd
}
