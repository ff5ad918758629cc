package cli

import (
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// addShortfallFlag adds --allow-incomplete, which turns the error for an incomplete result into a warning. The last
// argument describes what makes this command's result incomplete. It is appended to the flag's help text.
func addShortfallFlag(cmd *cobra.Command, when string) *exit.Shortfalls {
	s := &exit.Shortfalls{Warnf: dialog{cmd}.Warnf}
	cmd.Flags().BoolVar(&s.Allowed, "allow-incomplete", false, "only warn, instead of exiting with 7, if "+when)
	return s
}
