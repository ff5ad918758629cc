package cli

import (
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

func newAddMachine(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add-machine HOST[=ZONE]...",
		Short: "Add a machine with a store and a router to the plan",
		Args:  cobra.MinimumNArgs(1),
	}
	c := newPlanChange(e, cmd)
	cmd.RunE = func(cmd *cobra.Command, hosts []string) error {
		o, err := c.rollout().Add(cmd.Context(), hosts)
		if err != nil {
			return bundleError(err)
		}
		return c.showBundles(o, "An added machine has no placement driver. To take the place of a lost one, use replace-machine or retire-machine.")
	}
	return cmd
}

func newMoveMachine(e *env) *cobra.Command {
	return departureCommand(e, bundle.Move, &cobra.Command{
		Use:   "move-machine OLD NEW",
		Short: "Follow a machine to a new address or name, with its data",
		Long: `Give a machine a certificate and settings for its new address, restart its services,
and update the lists on the other machines. The machine must have the address already.
The command copies no data: for another machine, use add-machine and retire-machine.`,
		Args: cobra.ExactArgs(2),
	})
}

func newReplaceMachine(e *env) *cobra.Command {
	return departureCommand(e, bundle.Replace, &cobra.Command{
		Use:   "replace-machine OLD [NEW[=ZONE]]",
		Short: "Replace a machine that is lost with its data",
		Long: `Give the placement driver and the backup of a lost machine to an empty one, remove
the lost store for good, and wait until its replicas are rebuilt. Without NEW, the
new machine has the address of the old one. It is refused while the old one runs.`,
		Args: cobra.RangeArgs(1, 2),
	})
}

func newRetireMachine(e *env) *cobra.Command {
	return departureCommand(e, bundle.Retire, &cobra.Command{
		Use:   "retire-machine HOST",
		Short: "Take a machine out of the cluster, unless the cluster needs it",
		Long: `Drain a machine's store, stop its services, give its placement driver and the backup
to other machines, and remove the store for good.`,
		Args: cobra.ExactArgs(1),
	})
}

// keepStoreAdvice applies to a retired machine too, which may have been down, and was then never drained.
const keepStoreAdvice = "Before you erase its /var/lib/miruvor, run miructl kept ls --data-dir /var/lib/miruvor/kvnode there.\n" +
	"What that lists may be the only copy of acknowledged writes (docs/operations/kept-copies.md)."

func departureCommand(e *env, kind bundle.DepartureKind, cmd *cobra.Command) *cobra.Command {
	c := newPlanChange(e, cmd)
	cmd.Long += planChangeHelp
	if kind != bundle.Move {
		cmd.Flags().BoolVar(&c.newBackup, "new-backup", false, "the backup's directory is lost: let the machine that takes over begin a new backup")
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		d, err := bundle.ParseDeparture(kind, args...)
		if err != nil {
			return bundleError(err)
		}
		o, err := c.rollout().Depart(cmd.Context(), d)
		if err != nil {
			return bundleError(err)
		}
		done := map[bundle.DepartureKind]string{
			bundle.Move:    " has moved to " + d.To + ".",
			bundle.Replace: " is replaced. If the lost machine turns up, disable its services before you connect it to the network.\n" + keepStoreAdvice,
			bundle.Retire:  " is retired. Erase /etc/miruvor there, which still holds secrets, as does /var/lib/miruvor.\n" + keepStoreAdvice,
		}[kind]
		if d.To != d.Host {
			done += "\nUpdate the addresses in your clients, load balancer and monitoring."
		}
		return c.showOutcome(o, d.Host+done)
	}
	return cmd
}
