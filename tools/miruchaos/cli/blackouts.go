package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruchaos/chaos"
)

func newBlackouts(began *bool) *cobra.Command {
	var c chaos.BlackoutsConfig
	cmd := &cobra.Command{
		Use:   "blackouts",
		Short: "Cut the power of a full cluster under load; it must return with all writes and without a snapshot (needs root)",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if c.Rounds < 1 || c.DataBytes < 1<<20 {
				return fmt.Errorf("--rounds %d, --data-bytes %d: at least one round and 1MiB", c.Rounds, c.DataBytes)
			}
			c.Out = cmd.OutOrStdout()
			*began = true
			return chaos.RunBlackouts(cmd.Context(), c)
		},
	}
	f := cmd.Flags()
	f.StringVar(&c.BinDir, "bin", binDir(), "`directory` of the binaries")
	f.StringVar(&c.ReportDir, "report", "bench/blackouts", "`directory` for the logs")
	f.StringVar(&c.Words, "words", "/usr/share/dict/american-english-huge", "`file` whose words are stored as keys too")
	f.IntVar(&c.Rounds, "rounds", 10, "power failures; in the second, the power fails again during the recovery")
	f.Uint64Var(&c.DataBytes, "data-bytes", 8_200_000_000, "`bytes` of data in each store")
	return cmd
}
