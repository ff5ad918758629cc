package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miructl/backup"
)

func newStandbyReload(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "reload LOCATION",
		Short: "Replace all keys by those of a continuous backup, and make the cluster its standby",
		Long: `Replace all keys, namespaces and users by the newest state of another cluster's
continuous backup. Whatever only this cluster holds is lost. Then start standby follow.

Use it to fail back to a former primary, or if standby follow has stopped because the
primary was recovered. The cluster must be a standby or read-only, and have
raft.log=disk. Nothing changes until all files are verified. If the command is
interrupted, run it again. It needs the role admin.` + locationHelp,
		Args: cobra.MatchAll(cobra.ExactArgs(1), noPipe),
	}
	r := newStandbyRun(e, cmd)
	yes := cmd.Flags().Bool("yes", false, "do not ask before the keys are replaced")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := r.checkRaftLog(cmd.Context()); err != nil {
			return err
		}
		return standbyError(r.run(cmd, args[0], func(ctx context.Context, s *backup.Standby) error {
			if !*yes {
				if err := confirmReload(ctx, cmd, r.from); err != nil {
					return err
				}
			}
			err := s.Reload(ctx)
			at := s.Status()
			if err != nil && at.Reloading {
				return partlyDone{fmt.Errorf("%w\nThe cluster is half loaded: run the command again.", err)}
			}
			if err != nil {
				return err
			}
			return e.showStandbyResult(ctx, cmd, s, fmt.Sprintf("reloaded: the cluster is a standby with the state of %s (delta %d); start miructl standby follow",
				at.Time.Format(backup.TimeFormat), at.Delta))
		}))
	}
	return cmd
}

// confirmReload names the namespaces that the backup leaves out, because this cluster may have their only copy.
func confirmReload(ctx context.Context, cmd *cobra.Command, from backup.Location) error {
	chains, err := backup.ReadChains(ctx, from, nil)
	if err != nil {
		return err
	}
	if len(chains) > 0 {
		for _, name := range chains[len(chains)-1].Last.Excluded {
			warnf(cmd, "the backup leaves out namespace %s: all its keys in this cluster are deleted, and none is loaded", name)
		}
	}
	return confirm(cmd, "replace all keys")
}
