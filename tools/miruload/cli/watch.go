package cli

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/studies/recording"
	"github.com/miruvor/miruvor/tools/miruload/studies/watch"
)

func newWatch() *cobra.Command {
	var c watch.Config
	cmd := &cobra.Command{
		Use:   "watch",
		Short: "Measure many watchers on one router beside etcd",
		Long: `Starts three stores with a router, and three servers of etcd, in turn. Measures
the servers' CPU per event, their memory and the delay of events, with a key for
each watcher and with one prefix for all. Exit code 6 if an event is missing,
repeated or out of order.`,
		Args: cobra.NoArgs,
	}
	studyCommand(cmd, func(ctx context.Context, env studyEnv) (*result.Study, error) {
		c.Runner = env.Runner
		if _, err := exec.LookPath(c.Etcd); err != nil && c.Etcd != "" {
			return nil, fmt.Errorf("install etcd, name it with --etcd, or leave it out with --etcd='': %w", err)
		}
		s, err := watch.Run(ctx, c)
		if errors.As(err, new(watch.WrongEvents)) {
			err = negative{err}
		}
		return s, err
	})
	s := cmd.Flags()
	s.StringVar(&c.Etcd, "etcd", "etcd", "`program` of etcd; empty leaves it out")
	s.IntVar(&c.Watchers, "watchers", 10_000, "watches that are open at once")
	s.IntVar(&c.Connections, "connections", 100, "clients over which the watchers are spread")
	s.IntVar(&c.Rate, "rate", 2000, "puts per second when each watcher has its own key")
	s.IntVar(&c.PrefixRate, "prefix-rate", 2, "puts per second when all watchers follow one prefix")
	s.DurationVar(&c.WriteInterval, "write-interval", 5*time.Millisecond, "also measure a router with this --write-interval; 0 leaves it out")
	s.DurationVar(&c.Window, "window", 5*time.Second, "time of each measurement")
	s.IntVar(&c.Rounds, "rounds", 2, "measurements of each system and scenario")
	return cmd
}

func newRecording() *cobra.Command {
	var c recording.Config
	cmd := &cobra.Command{
		Use:   "recording",
		Short: "Measure what a put costs more while shards record changes for watches",
		Long: `Starts four equal clusters, which take short turns under puts. Two record their
changes, one of them for a watch. Shows the CPU per put of stores and router,
and the difference of the two clusters that do not record as the noise.`,
		Args: cobra.NoArgs,
	}
	studyCommand(cmd, func(ctx context.Context, env studyEnv) (*result.Study, error) {
		c.Runner = env.Runner
		return recording.Run(ctx, c)
	})
	s := cmd.Flags()
	s.IntSliceVar(&c.ValueBytes, "value-sizes", []int{4096, 1024, 100}, "size of the values in `bytes`; repeat it to measure several, in that order")
	s.IntSliceVar(&c.Callers, "callers", []int{64, 256}, "numbers of concurrent clients")
	s.IntVar(&c.Keys, "keys", 20_000, "keys that are written")
	s.DurationVar(&c.Turn, "turn", 200*time.Millisecond, "time of load on one cluster in one round")
	s.IntVar(&c.Rounds, "rounds", 48, "rounds for each size and number of callers")
	return cmd
}
