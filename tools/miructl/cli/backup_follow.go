package cli

import (
	"context"

	"github.com/spf13/cobra"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/backup/job"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newBackupFollow(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "follow LOCATION",
		Short: "Keep a continuous backup, which restores to any time",
		Long: `Write a base, and then at each interval a delta with the keys that have changed, until
it is stopped. Each delta is of one moment: backup restore --at goes to any of them.
It writes new bases, and removes what no time within the retention needs. It also checks
its files, and writes a base as soon as it finds that the present cannot be restored.

The location records its retention. --keep can extend it, and only backup retention
shortens it.

Started again with the same location, it goes on where it stopped. A second follower
of a location waits, and takes over when the first has stopped. If changes are lost,
as after a forced recovery or 6 hours without a delta, it begins a new chain.

It exits at once if it cannot write to the location, and waits up to 10 minutes for a
cluster that does not answer yet.

It needs the role admin. cluster health reports a backup whose deltas have stopped,
until backup forget.` + locationHelp,
		Args: cobra.MatchAll(cobra.ExactArgs(1), noPipe),
	}
	r := &job.Follow{Cluster: &e.Cluster, Options: backup.FollowOptions{Every: backup.DefaultEvery}}
	s3, recipients := addS3Flags(cmd), addRecipientFlags(cmd)
	cmd.Flags().Var((*spanFlag)(&r.Options.Every), "every", "interval of the deltas")
	cmd.Flags().Var((*spanFlag)(&r.Options.Keep), "keep", "how far back a restore can go, at least (default: the location's retention, or 7d for a new one)")
	cmd.Flags().Var((*spanFlag)(&r.Options.BaseEvery), "base-every", "interval of the bases (default 1d, or the retention if that is less)")
	rate := cmd.Flags().String("rate", "", "maximum `bytes` of keys and values that a base reads per second, such as 20MiB (default unlimited)")
	cmd.Flags().BoolVar(&r.Options.Users, "users", true, "save users, roles and quotas, with the hashes of passwords and tokens")
	addExcludeFlag(cmd, &r.Options.Excluded)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if r.Options.Rate, err = parseRate(*rate); err != nil {
			return exit.Misuse(err)
		}
		if err := r.Options.Validate(); err != nil {
			return exit.Misuse(err)
		}
		if r.Options.Recipients, err = recipients.read(); err != nil {
			return err
		}
		if r.To, err = e.locate(args[0], *s3); err != nil {
			return err
		}
		r.Log = logOf(cmd)
		return r.Run(cmd.Context())
	}
	return cmd
}

func newBackupForget(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "forget LOCATION",
		Short: "End the health issue of a continuous backup that was stopped for good",
		Long:  "End the health issue and the metrics of a continuous backup that was stopped for good. Its files stay.",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				name := job.ReportedName(args[0])
				if err := pd.Placement().ForgetBackup(ctx, name); err != nil {
					return e.Explain(err)
				}
				return e.showStatement(cmd, "the backup to "+name+" is forgotten until it reports again")
			})
		},
	}
}
