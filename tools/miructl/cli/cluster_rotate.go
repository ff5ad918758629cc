package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
	"github.com/miruvor/miruvor/tools/miructl/rollout"
)

func newRenew(e *env) *cobra.Command {
	cmd := &cobra.Command{Use: "renew", Short: "Give all machines new certificates", Args: cobra.NoArgs}
	c := newPlanChange(e, cmd)
	days := cmd.Flags().Int("days", bundle.CertificateDays, "`days` until the certificates expire")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		validity, err := validityOf(*days)
		if err != nil {
			return err
		}
		o, err := c.rollout().Change(cmd.Context(), func() (bundle.Result, error) { return c.dir.Renew(validity) })
		if err != nil {
			return bundleError(err)
		}
		return c.showBundles(o, "The daemons load the certificates without a restart.")
	}
	return cmd
}

func newRotateCA(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rotate-ca",
		Short: "Replace the certificate authority, while the cluster serves",
		Long: `Make the machines trust a new CA, give them its certificates, and then remove the
former CA. The former CA's key is not needed.

After the first round, all clients need the new ca.pem. At a terminal the command
waits for that. Otherwise it ends there, and --clients-ready continues it.` + planChangeHelp,
		Args: cobra.NoArgs,
	}
	c, from := newPlanChange(e, cmd), addFromFlag(cmd)
	ready := cmd.Flags().Bool("clients-ready", false, "all clients have the new ca.pem: finish the rotation")
	cmd.MarkFlagsMutuallyExclusive("from", "clients-ready")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *ready {
			return c.finishRotation()
		}
		o, err := c.rollout().BeginRotation(cmd.Context(), *from)
		if err != nil {
			return bundleError(err)
		}
		return c.continueRotation(o)
	}
	return cmd
}

func addFromFlag(cmd *cobra.Command) *authority.Dir {
	return (*authority.Dir)(cmd.Flags().String("from", "", "`directory` with ca.pem and ca.key of the new CA (default: create one)"))
}

// A CA rotation pauses until the clients have the new CA. continueRotation handles that pause. At a terminal, it
// finishes the rotation if the user confirms that the clients are ready. Without that confirmation, it prints how to
// finish the rotation later.
func (c *planChange) continueRotation(o rollout.Outcome) error {
	if !o.AwaitsClients {
		return c.showOutcome(o, fmt.Sprintf("The machines use the new CA, and no longer trust the former one. Clients need only %s now.", c.dir.CA()))
	}
	task := fmt.Sprintf("The machines trust both CAs. Give %s to all clients now, and issue new certificates to those that have one.", c.dir.CA())
	task += fmt.Sprintf("\nThe rotation ends the trust in %q.", o.Rotation.FormerNames())
	if readsTerminal(c.cmd) && confirmRisk(c.cmd, task+"\nPress Enter to finish later.", "ready") == nil {
		return c.finishRotation()
	}
	if err := c.cmd.Context().Err(); err != nil {
		return err
	}
	finish := "miructl cluster rotate-ca --clients-ready"
	if c.ssh {
		finish += " --ssh"
	}
	if c.cmd.Flags().Changed("dir") {
		finish += fmt.Sprintf(" --dir %q", *c.dir)
	}
	return c.show(o, nextUpdateClients, task+"\nThen finish the rotation: "+finish)
}

func (c *planChange) finishRotation() error {
	o, err := c.rollout().FinishRotation(c.cmd.Context())
	if err != nil {
		return err
	}
	if len(o.Bundles) == 0 {
		return c.show(o, "", "No rotation is under way, so nothing was changed. To begin one, leave out --clients-ready.")
	}
	return c.continueRotation(o)
}

func newRotateBackupKey(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rotate-backup-key",
		Short: "Encrypt the backup for a new key",
		Long: `Add a new key to backup.key, and restart the backup with it. The backup then writes a
new base. The former keys stay in that file, so it also restores earlier times.

A standby needs the new key first. At a terminal, --ssh waits for that.`,
		Args: cobra.NoArgs,
	}
	c := newPlanChange(e, cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		o, err := c.rollout().RotateBackupKey(cmd.Context(), func() error {
			if _, visible := terminalOf(cmd.ErrOrStderr()); !c.ssh || !visible || !readsTerminal(c.cmd) {
				return nil
			}
			return awaitKeyCopies(cmd, 10*time.Minute)
		})
		if err != nil {
			return bundleError(err)
		}
		return c.showBundles(o, "The backup writes a base for the new key, and miructl cluster check passes once that is complete.")
	}
	return cmd
}

// awaitKeyCopies returns an error if the user cancels a rotation of the backup key. An unattended script can inherit a
// terminal, so the prompt has a timeout.
func awaitKeyCopies(cmd *cobra.Command, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
	defer cancel()
	task := fmt.Sprintf("Then restart each standby follow. Press Enter to cancel. Without an answer, this goes on in %.0f minutes. ", timeout.Minutes())
	typed, err := askFor(ctx, cmd, task, "ready")
	if err != nil && ctx.Err() != nil {
		return cmd.Context().Err() // nil after the timeout
	}
	if err != nil || typed != "ready" {
		return errors.New("canceled: the backup keeps its key. A new run makes another one, so copy the file again then")
	}
	return nil
}
