package cli

import (
	"math/rand/v2"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruchaos/chaos"
)

func newBadDisks(began *bool) *cobra.Command {
	var c chaos.BadDisksConfig
	cmd := &cobra.Command{
		Use:   "bad-disks",
		Short: "Damage each kind of file of one store, or make its disk fail, and check that the cluster heals",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c.Out = cmd.OutOrStdout()
			if c.Seed == 0 {
				c.Seed = rand.Uint64()
			}
			if err := c.Validate(); err != nil {
				return err
			}
			*began = true
			return chaos.RunBadDisks(cmd.Context(), c)
		},
	}
	f := cmd.Flags()
	f.StringVar(&c.BinDir, "bin", binDir(), "`directory` of the binaries")
	f.StringVar(&c.LogDir, "logs", "bench/bad-disks", "`directory` for the logs of the faults that fail")
	f.StringVar(&c.Only, "only", "", "run the cases whose names match this `regexp`, such as flip:table:running:leader:memory")
	f.IntVar(&c.Passes, "passes", 2, "`number` of times that each fault runs; 4 cover leaders and followers with both kinds of Raft log")
	f.IntVar(&c.Parallel, "parallel", 6, "`number` of clusters that run at once")
	f.DurationVar(&c.HealthWithin, "health-within", 10*time.Second,
		"how long requests may fail while health says healthy, or after a stop that ok-to-stop allowed")
	f.Uint64Var(&c.Seed, "seed", 0, "random seed for the roles and the offsets; timing is not reproducible (default random)")
	return cmd
}
