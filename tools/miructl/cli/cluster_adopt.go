package cli

import (
	"errors"
	"fmt"
	"io"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miructl/bundle"
	"github.com/miruvor/miruvor/tools/miructl/exit"
	"github.com/miruvor/miruvor/tools/miructl/rollout"
)

func newAdopt(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "adopt [HOST]",
		Short: "Write the directory of a running cluster, with a new CA and backup key",
		Long: `Rebuild a lost directory, or write the first one of a cluster that was set up by hand.
HOST is any of its machines, by default this one. The command goes on as rotate-ca
does, and restarts no daemon.

Without --ssh, give a --description of each machine.`,
		Args: cobra.MaximumNArgs(1),
	}
	var a rollout.Adoption
	c, from := newPlanChange(e, cmd), addFromFlag(cmd)
	cmd.Flags().Var((*fileList)(&a.Files), "description", "`file` with the output of cluster describe-machine --secrets -o json; may be repeated")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if !c.ssh && len(a.Files) == 0 && !c.dir.HasPlan() {
			return exit.Misuse(errors.New("give --ssh, or a --description of each machine, which miructl cluster describe-machine --secrets -o json prints there"))
		}
		if len(args) > 0 {
			if a.Host, err = bundle.ParseHost(args[0]); err != nil {
				return exit.Misuse(err)
			}
		}
		user, err := c.login("")
		if err != nil {
			return err
		}
		if user.User != "admin" {
			return exit.Misuse(errors.New("the directory needs the password of the user admin: leave out --user and --token-file"))
		}
		a.Password, a.From = user.Secret, *from
		o, err := c.rollout().Adopt(cmd.Context(), a)
		switch {
		case err != nil:
			return bundleError(err)
		case len(o.Bundles) == 0:
			return c.show(o, "", fmt.Sprintf("%s has a plan already, so nothing was changed. For a new plan, choose another --dir.", *c.dir))
		}
		return c.continueRotation(o)
	}
	return cmd
}

func newDescribeMachine(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "describe-machine",
		Short: "Show which plan this machine follows; needs root",
		Args:  cobra.NoArgs,
	}
	secrets := cmd.Flags().Bool("secrets", false, "with -o json, add what cluster adopt needs, including the administrator's password and the keys for S3")
	backup := cmd.Flags().String("backup", "", "with -o json, add whether this `directory` lacks a backup")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *secrets && e.output != outputJSON {
			return exit.Misuse(errors.New("--secrets needs -o json"))
		}
		machine, err := bundle.ThisMachine(cmd.Context())
		if err != nil {
			return err
		}
		d, err := machine.Describe(cmd.Context(), bundle.Query{Setup: *secrets, BackupDir: *backup})
		if err != nil {
			return err
		}
		return e.show(cmd, d, func(out io.Writer) {
			if d.Cluster == "" {
				fmt.Fprintln(out, "this machine has had no bundle")
				return
			}
			grid(out, nil, []table.Row{{"plan", d.Cluster}, {"host", d.Host}, {"revision", len(d.Revisions)}})
		})
	}
	return cmd
}
