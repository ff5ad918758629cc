package cli

import (
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// addShortfallFlag adds --allow-incomplete. The second argument completes the flag's help text, after the word "if".
func addShortfallFlag(cmd *cobra.Command, when string) *exit.Shortfalls {
	s := &exit.Shortfalls{Warnf: dialog{cmd}.Warnf}
	cmd.Flags().BoolVar(&s.Allowed, "allow-incomplete", false, "only warn, instead of exiting with 7, if "+when)
	return s
}
