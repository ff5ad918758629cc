package cli

import (
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// addShortfallFlag takes the end of the sentence that explains the flag.
func addShortfallFlag(cmd *cobra.Command, when string) *exit.Shortfalls {
	s := &exit.Shortfalls{Warnf: dialog{cmd}.Warnf}
	cmd.Flags().BoolVar(&s.Allowed, "allow-incomplete", false, "only warn, instead of exiting with 7, if "+when)
	return s
}
