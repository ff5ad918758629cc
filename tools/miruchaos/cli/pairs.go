package cli

import (
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruchaos/chaos"
)

func newPairs(began *bool) *cobra.Command {
	var c chaos.PairsConfig
	cmd := &cobra.Command{
		Use:   "pairs",
		Short: "Inject two faults at a time, and check that no repair deletes data and that the remedies of health work",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c.Real, c.Out = true, cmd.OutOrStdout()
			if _, err := c.Cases(); err != nil {
				return err
			}
			*began = true
			return chaos.RunPairs(cmd.Context(), c)
		},
	}
	f := cmd.Flags()
	f.StringVar(&c.BinDir, "bin", binDir(), "`directory` of the binaries")
	f.StringVar(&c.LogDir, "logs", "bench/pairs", "`directory` for the logs of the cases that fail")
	f.StringVar(&c.Only, "only", "", "run the pairs whose names match this `regexp`, such as kill,split (default those that depend on RocksDB's files)")
	f.Uint64Var(&c.From, "seed", 1, "the first `seed`, which chooses the victims and the pauses; timing is not reproducible")
	f.Uint64Var(&c.Seeds, "seeds", 1, "`number` of seeds for each pair; 4 cover all choices of victims")
	f.IntVar(&c.Parallel, "parallel", 4, "`number` of clusters that run at once")
	return cmd
}
