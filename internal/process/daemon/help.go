package daemon

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/text/input"
)

// commonEssential are the flags of all daemons that --help lists as essential.
var commonEssential = []string{
	"memory", "config", "print-config", "tls-cert", "tls-key", "tls-ca", "tls-require-role", "insecure", "log-level", "version", "help",
}

func groupHelp(root *cobra.Command, d Daemon) {
	standard := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		input.PlainSwitches(cmd.Flags())
		if cmd != root { // the subcommand for shell completion keeps the standard help
			return standard(cmd)
		}
		return d.printUsage(cmd)
	})
}

// printUsage prints the help with the flags in groups. Each heading starts with "Flags", because scripts/man-page and
// the tests of the reference pages find the groups by that word.
func (d Daemon) printUsage(cmd *cobra.Command) error {
	var essential, tuning pflag.FlagSet // these keep the order in which flags are added
	for _, name := range slices.Concat(d.Essential, commonEssential) {
		f := cmd.Flags().Lookup(name)
		if f == nil {
			return fmt.Errorf("the help lists --%s, which is not a flag", name)
		}
		essential.AddFlag(f)
	}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if essential.Lookup(f.Name) == nil {
			tuning.AddFlag(f)
		}
	})
	_, err := fmt.Fprintf(cmd.OutOrStderr(), "Usage:\n  %s\n\nFlags:\n%s\nFlags for tuning and special cases:\n%s",
		cmd.UseLine(), essential.FlagUsages(), tuning.FlagUsages())
	return err
}
