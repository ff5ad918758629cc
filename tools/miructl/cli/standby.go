package cli

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/backup/job"
	"github.com/miruvor/miruvor/tools/miructl/backup/s3"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// standbyProgressEvery is how often the standby commands log the progress of a long step.
const standbyProgressEvery = 30 * time.Second

func newStandby(e *env) *cobra.Command {
	return group("standby", "Keep a read-only copy of another cluster, and promote it", newStandbyFollow(e), newStandbyPromote(e), newStandbyReload(e))
}

// standbyFlags are the flags that all `standby` commands share. A standby is a cluster that keeps applying another
// cluster's continuous backup.
type standbyFlags struct {
	env      *env
	s3       *s3.Options
	identity *identityFlag
}

func addStandbyFlags(e *env, cmd *cobra.Command) standbyFlags {
	return standbyFlags{env: e, s3: addS3Flags(cmd), identity: addIdentityFlag(cmd)}
}

// begin prepares a `miructl standby` command. The returned Standby applies the backup at the given location to the
// cluster. Its progress is logged until the caller calls stop().
func (f standbyFlags) begin(cmd *cobra.Command, location string) (s *job.Standby, stop func()) {
	s = &job.Standby{Cluster: &f.env.Cluster, Terminal: dialog{cmd}, Log: logOf(cmd)}
	s.Open = func() (backup.Location, backup.Identities, error) {
		ids, err := f.identity.read()
		if err != nil {
			return nil, nil, err
		}
		from, err := f.env.locate(location, *f.s3)
		return from, ids, err
	}
	ctx, stop := context.WithCancel(cmd.Context())
	go logProgress(ctx, s.Log, &s.Progress)
	return s, stop
}

func newStandbyFollow(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "follow LOCATION",
		Short: "Make a new cluster the standby of a continuous backup, and keep it current",
		Long: `Load the newest state of another cluster's continuous backup, and apply each further
delta, with its namespaces and users. The cluster serves reads and refuses writes.
It must be empty at first, and not in the fast mode. Your own user stays as it is.

Started again, it goes on where it stopped. If deltas are missing, it reloads from the
newest base. It ends when the cluster is promoted, and with exit code 6 if the primary
may have lost writes or another process takes over.

It needs the role admin. cluster health shows the lag.` + locationHelp,
		Args: cobra.MatchAll(cobra.ExactArgs(1), noPipe),
	}
	flags := addStandbyFlags(e, cmd)
	keep := cmd.Flags().Bool("keep-running", os.Getenv("MIRUVOR_KEEP_RUNNING") == "true",
		"for a pod: wait instead of exiting while the cluster cannot be reached, or if there is nothing more to follow (or set MIRUVOR_KEEP_RUNNING=true)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		s, stop := flags.begin(cmd, args[0])
		defer stop()
		if *keep {
			return job.KeepRunning(cmd.Context(), s.Log, func() error { return s.Follow(cmd.Context()) })
		}
		return s.Follow(cmd.Context())
	}
	return cmd
}

func newStandbyPromote(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "promote LOCATION",
		Short: "Apply the remaining deltas, and let clients write",
		Long: `Apply the remaining deltas, raise all versions above those of the primary, and let
clients write. It cannot be undone, and ends standby follow. If it is interrupted, run
it again.

It does not stop the primary. If that still runs, first make it read-only with
cluster mode read-only --backup LOCATION, and pass the number that it prints to --delta.
Then no write is lost.

Exit code 7: the promotion is not complete, or --force has promoted a cluster that may
lack keys or hold a part of a delta.` + locationHelp,
		Args: cobra.MatchAll(cobra.ExactArgs(1), noPipe),
	}
	flags := addStandbyFlags(e, cmd)
	var o backup.PromoteOptions
	cmd.Flags().Uint64Var(&o.Delta, "delta", 0, "wait until the delta with this `number` is applied")
	force := cmd.Flags().Bool("force", false, "promote also if the remaining deltas cannot be applied, or the standby has lost keys")
	lacks := addShortfallFlag(cmd, "--force promotes keys that are not whole or not of one moment; it also lets --force promote a half-loaded cluster")
	cmd.MarkFlagsMutuallyExclusive("delta", "force")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		o.HalfLoaded = lacks.Allowed
		if *force {
			o.Force = func(why error) { warnf(cmd, "promoting as it is: %v", why) }
		}
		s, stop := flags.begin(cmd, args[0])
		defer stop()
		at, err := s.Promote(cmd.Context(), o)
		if err != nil {
			return err
		}
		if err := e.showStandbyResult(cmd, at.Excluded, "promoted: the cluster accepts writes, "+promotedState(at.StandbyStatus)); err != nil {
			return err
		}
		if at.Mixed {
			lacks.Addf("its keys may not be of one moment, and may hold a part of a transaction")
		}
		if at.Lacks != nil {
			lacks.Addf("it may lack keys")
		}
		return lacks.Err("the cluster is promoted")
	}
	return cmd
}

func promotedState(at backup.StandbyStatus) string {
	switch {
	case at.Reloading:
		return "but is " + job.HalfLoaded(at)
	case at.Lacks != nil:
		return fmt.Sprintf("but may lack keys that the primary had at %s (delta %d): %v", at.Time.Format(backup.TimeFormat), at.Delta, at.Lacks)
	}
	return fmt.Sprintf("and has those of the primary up to %s (delta %d)", at.Time.Format(backup.TimeFormat), at.Delta)
}

func newStandbyReload(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "reload LOCATION",
		Short: "Replace all keys by those of a continuous backup, and make the cluster its standby",
		Long: `Replace all keys, namespaces and users by the newest state of another cluster's
continuous backup. Whatever only this cluster holds is lost. Then start standby follow.

Use it to fail back to a former primary, or if standby follow has stopped because the
primary was recovered. The cluster must be a standby or read-only, and not in
the fast mode. Nothing changes until all files are verified. If the command is
interrupted, run it again. It needs the role admin.` + locationHelp,
		Args: cobra.MatchAll(cobra.ExactArgs(1), noPipe),
	}
	flags := addStandbyFlags(e, cmd)
	yes := cmd.Flags().Bool("yes", false, "do not ask before the keys are replaced")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		s, stop := flags.begin(cmd, args[0])
		defer stop()
		at, err := s.Reload(cmd.Context(), *yes)
		if err != nil {
			return err
		}
		return e.showStandbyResult(cmd, at.Excluded, fmt.Sprintf("reloaded: the cluster is a standby with the state of %s (delta %d); start miructl standby follow",
			at.Time.Format(backup.TimeFormat), at.Delta))
	}
	return cmd
}

// showStandbyResult prints the result of `standby promote` or `standby reload`. It also lists the namespaces that
// were excluded from the backup, whose keys the cluster therefore lacks.
func (e *env) showStandbyResult(cmd *cobra.Command, excluded backup.Excluded, result string) error {
	view := struct {
		statementView
		Excluded backup.Excluded `json:"excluded_namespaces,omitempty"`
	}{statementView{Statement: []string{result}}, excluded}
	return e.show(cmd, view, func(out io.Writer) {
		view.show(out)
		showExcluded(out, "the backup", excluded)
	})
}

func logProgress(ctx context.Context, log *slog.Logger, p *bulk.Progress) {
	due := time.NewTicker(standbyProgressEvery)
	defer due.Stop()
	for before := p.Bytes.Load(); ; {
		select {
		case <-ctx.Done():
			return
		case <-due.C:
		}
		if now := p.Bytes.Load(); now != before {
			log.Info("working", "rate", perSecond(now-before, standbyProgressEvery.Seconds())+"/s")
			before = now
		}
	}
}
