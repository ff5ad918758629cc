package cli

import (
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruchaos/chaos"
)

func newEndurance(began *bool) *cobra.Command {
	var c chaos.EnduranceConfig
	cmd := &cobra.Command{
		Use:   "endurance",
		Short: "Load full stores for an hour of repairs, and check the data, the repairs and the use of resources",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c.Out = cmd.OutOrStdout()
			*began = true
			return chaos.RunEndurance(cmd.Context(), c)
		},
	}
	f := cmd.Flags()
	f.StringVar(&c.BinDir, "bin", binDir(), "`directory` of the binaries")
	f.StringVar(&c.ReportDir, "report", "bench/endurance", "`directory` for the report, its plots and the logs")
	f.BoolVar(&c.Short, "short", false, "scale the data and the times down to two minutes")
	return cmd
}
