package cli

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/studies/collections"
)

func newCollections() *cobra.Command {
	var c collections.Config
	cmd := &cobra.Command{
		Use:   "collections",
		Short: "Measure hashes, lists, sorted sets, streams and BullMQ beside Redis",
		Long: `Starts a cluster, and a Redis with two replicas. Measures writes to small
collections and the job queue BullMQ on both; then a queue after many pops beside
a new one, and large collections beside small ones. Fails if a call fails, or an
element or a job is lost. BullMQ needs Node.js, and is fetched with npm.`,
		Args: cobra.NoArgs,
	}
	studyCommand(cmd, func(ctx context.Context, env studyEnv) (*result.Study, error) {
		c.Runner = env.Runner
		if _, err := exec.LookPath(c.Redis); err != nil {
			return nil, fmt.Errorf("install redis-server or give --redis: %w", err)
		}
		if _, err := exec.LookPath("npm"); err != nil && c.Only.Has("bullmq") {
			return nil, fmt.Errorf("install npm, or leave BullMQ out with --only: %w", err)
		}
		return collections.Run(ctx, c)
	})
	s := cmd.Flags()
	s.StringVar(&c.Redis, "redis", "redis-server", "`program` of Redis")
	s.IntVar(&c.Callers, "callers", 64, "connections, each with one call at a time")
	s.IntVar(&c.Keys, "keys", 10_000, "small collections of each type")
	s.IntVar(&c.Elements, "elements", 1_000_000, "elements of a large collection, and pops that age a queue")
	s.IntVar(&c.Jobs, "jobs", 4000, "jobs in each measurement of BullMQ")
	s.DurationVar(&c.Window, "window", 1500*time.Millisecond, "time of each other measurement")
	s.IntVar(&c.Rounds, "rounds", 3, "measurements of each load")
	s.StringSliceVar((*[]string)(&c.Only), "only", nil, "measure only these `tables`: "+strings.Join(collections.Tables, ", "))
	return cmd
}
