package cli

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miructl/bundle"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newClusterCombine(e *env) *cobra.Command {
	return switchCommand(e, bundle.Combined, &cobra.Command{
		Use:   "combine {HOST... | --all}",
		Short: "Run the router of a machine in the process of its store",
		Long: `Move the router into the store's process, with its ports, settings and memory.
Requests to that store then need no socket, but the two restart and fail together.`,
	})
}

func newClusterSeparate(e *env) *cobra.Command {
	return switchCommand(e, bundle.Separate, &cobra.Command{
		Use:   "separate {HOST... | --all}",
		Short: "Run the router of a combined machine in its own process",
		Long:  `Move the router out of the store's process, with its ports, settings and memory.`,
	})
}

func switchCommand(e *env, mode bundle.Mode, cmd *cobra.Command) *cobra.Command {
	c := newPlanChange(e, cmd)
	all := cmd.Flags().Bool("all", false, "switch all machines of the plan")
	cmd.Args = cobra.ArbitraryArgs
	cmd.Long += "\nOne machine at a time restarts its store and router, once the cluster can spare it." + planChangeHelp
	cmd.RunE = func(cmd *cobra.Command, hosts []string) error {
		if *all == (len(hosts) > 0) {
			return exit.Misuse(errors.New("give either the hosts of the machines, or --all"))
		}
		o, err := c.rollout().Switch(cmd.Context(), mode, hosts)
		switch {
		case err != nil:
			return bundleError(err)
		case c.ssh:
			return c.showBundles(o, "The routers keep their addresses, so clients and monitoring need no change.")
		}
		return c.showBundles(o, "A machine that switches restarts its store, so wait for miructl cluster health to pass before each installation.")
	}
	return cmd
}
