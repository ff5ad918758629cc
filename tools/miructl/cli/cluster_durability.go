package cli

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/tools/miructl/durability"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newDurability(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "durability [default | fast | disk]",
		Short: "Show when writes are synced, or select another mode",
		Long: `Show the mode of durability, or select one while the cluster serves.

  default  Raft logs are in memory, and a majority syncs each write before the answer
  fast     writes are synced later, so a power failure can lose the last ones
  disk     as safe as the default, with the Raft logs on disk

The command changes wal.sync and raft.log in the safe order. For a move to or from
disk, each store must restart: the command names those that remain, and exits with 7.
You can interrupt it, and repeat it until it exits with 0. A change needs the role admin.`,
		Args:      cobra.MaximumNArgs(1),
		ValidArgs: []string{"default", "fast", "disk"},
	}
	change := durability.Change{Cluster: &e.Cluster, Terminal: dialog{cmd}}
	yes := cmd.Flags().Bool("yes", false, "do not ask before selecting a mode that can lose more writes")
	cmd.Flags().DurationVar(&change.Wait, "wait", 0, "wait this long for the change to complete, also while you restart the stores")
	change.Confirm = func(consequence, words string) error {
		if *yes {
			return nil
		}
		return confirmRisk(cmd, consequence, words)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if change.Wait < 0 {
			return exit.Misuse(fmt.Errorf("--wait %v: choose a positive duration, such as 30m", change.Wait))
		}
		if len(args) > 0 {
			return e.selectDurability(cmd, change, metapb.DurabilityMode(args[0]))
		}
		result, err := change.Show(cmd.Context())
		if err != nil {
			return err
		}
		return e.show(cmd, result, durabilityView(result).show)
	}
	return cmd
}

func (e *env) selectDurability(cmd *cobra.Command, change durability.Change, mode metapb.DurabilityMode) error {
	if _, err := mode.Settings(); err != nil {
		return exit.Misuse(fmt.Errorf("%q is no mode of durability: %w", mode, err))
	}
	result, err := change.Select(cmd.Context(), mode)
	if err != nil {
		return err
	}
	if err := e.show(cmd, result, durabilityView(result).show); err != nil || result.Waits == "" {
		return err
	}
	return exit.Silent(exit.Incomplete(errors.New("the change waits for " + result.Waits)))
}

type durabilityView durability.Result

func (v durabilityView) show(out io.Writer) {
	fmt.Fprintf(out, "%s: %s\n", v.Durability, v.Meaning)
	switch {
	case len(v.Restart) > 0:
		fmt.Fprintf(out, "To reach the %s mode, restart %s, one at a time. `miructl store ok-to-stop` says when a store may stop.\n",
			v.Target, durability.Result(v).RestartInWords())
	case v.Waits != "":
		fmt.Fprintf(out, "The change to the %s mode waits for %s. See `miructl cluster health`.\n", v.Target, v.Waits)
	}
	if v.Rerun {
		fmt.Fprintln(out, "Then run this command again, because one more step remains.")
	}
}

// addDurabilityFlags adds the flags that select the mode of a new cluster.
func addDurabilityFlags(cmd *cobra.Command, mode, raftLog *string) {
	cmd.Flags().StringVar(mode, "durability", "", "the `mode` of a new cluster: default, fast or disk; see miructl cluster durability --help")
	cmd.Flags().StringVar(raftLog, "raft-log", "", "`where` a new cluster keeps its Raft logs: memory (default), or disk as with --durability disk")
	cmd.MarkFlagsMutuallyExclusive("durability", "raft-log")
}
