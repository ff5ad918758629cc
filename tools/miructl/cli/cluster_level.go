package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/internal/level"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newLevel(e *env) *cobra.Command {
	show := &cobra.Command{
		Use: "level", Short: "Show the feature level, which features wait for its raise, and whether a rollback is possible", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error { return e.showLevel(ctx, cmd, pd) })
		},
	}
	show.AddCommand(newLevelRaise(e))
	return show
}

func newLevelRaise(e *env) *cobra.Command {
	raise := &cobra.Command{Use: "raise", Short: "Raise the feature level without the waiting time; this cannot be undone", Args: cobra.NoArgs}
	yes := raise.Flags().Bool("yes", false, "do not ask for confirmation at a terminal")
	raise.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := e.announceRaise(cmd, !*yes && asksUser(cmd)); err != nil {
			return err
		}
		return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error { return e.raiseLevel(ctx, cmd, pd) })
	}
	return raise
}

// announceRaise says that a raise is final, and may ask for confirmation. The time for an answer has no limit.
func (e *env) announceRaise(cmd *cobra.Command, asks bool) error {
	var status *pdpb.ClusterStatusResponse
	err := e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) (err error) {
		if status, err = pd.ClusterStatus(ctx); err != nil {
			return e.Explain(err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	view := viewLevel(status)
	final := fmt.Sprintf("The raise is final: afterwards, only a restored backup leads back to a release of level %d.", view.Level)
	switch blocked := len(view.Blockers) > 0; {
	case blocked && asks:
		return raiseBlocked(strings.Join(view.Blockers, "; "))
	case blocked, view.Level >= view.Newest:
	case asks:
		return confirmRisk(cmd, final, "raise")
	default:
		fmt.Fprintln(cmd.ErrOrStderr(), final)
	}
	return nil
}

// raiseLevel raises the cluster's feature level, and fails unless the cluster is at the newest level afterwards. That
// final check is needed because a placement driver of an older release stops at the highest level that its release
// knows, and still reports success. A raise to the floor succeeds too, because it is what a rolling upgrade needs.
func (e *env) raiseLevel(ctx context.Context, cmd *cobra.Command, pd *pdclient.Client) error {
	before, err := pd.ClusterStatus(ctx)
	if err != nil {
		return e.Explain(err)
	}
	if err := pd.Placement().RaiseLevel(ctx); err != nil {
		return e.Explain(err)
	}
	status, err := pd.ClusterStatus(ctx)
	if err != nil {
		return e.Explain(err)
	}
	view := viewLevel(status)
	reachedFloor := viewLevel(before).Level < level.Oldest && view.Level >= level.Oldest
	if err := e.show(cmd, view, view.show); err != nil || view.Level >= view.Newest || reachedFloor {
		return err
	}
	return raiseBlocked(cmp.Or(strings.Join(view.Blockers, "; "), "a process has started meanwhile: try again"))
}

func raiseBlocked(why string) error {
	return exit.Refusal(errors.New("the feature level cannot be raised: " + why))
}

func (e *env) showLevel(ctx context.Context, cmd *cobra.Command, pd *pdclient.Client) error {
	status, err := pd.ClusterStatus(ctx)
	if err != nil {
		return e.Explain(err)
	}
	view := viewLevel(status)
	return e.show(cmd, view, func(out io.Writer) {
		view.show(out)
		showUpgrade(out, status)
	})
}

// showUpgrade says what must happen before processes of this release may replace those of an older one, one at a time.
func showUpgrade(out io.Writer, status *pdpb.ClusterStatusResponse) {
	l := status.GetLevel()
	if err := admin.NeedsFloor.Check(status); err != nil {
		fmt.Fprintf(out, "A rolling upgrade to this release is not possible, because %v\n", err)
	} else if level.Of(l.GetLevel()) == level.Oldest && level.Of(l.GetNewestLevel()) < level.Newest && l.GetShardsBehind() > 0 {
		fmt.Fprintf(out, "Begin a rolling upgrade to this release only when no shard is below level %d.\n", level.Oldest)
	}
}

type levelView adminview.Level

func viewLevel(a *pdpb.ClusterStatusResponse) levelView { return levelView(adminview.LevelOf(a)) }

func (v levelView) show(out io.Writer) {
	fmt.Fprintf(out, "feature level %d (newest: %d)\n", v.Level, v.Newest)
	if len(v.Waiting) > 0 {
		fmt.Fprintln(out, "These features wait for the raise:")
	}
	for _, f := range v.Waiting {
		fmt.Fprintf(out, "  level %d: %s\n", f.Level, f.Adds)
	}
	switch {
	case len(v.Blockers) > 0:
		fmt.Fprintln(out, "The raise is blocked:")
		for _, b := range v.Blockers {
			fmt.Fprintln(out, "  "+b)
		}
	case v.RaiseIsOff:
		fmt.Fprintln(out, "level.raise-after is off, so the level is raised only by `miructl cluster level raise`.")
	case v.Level < v.Newest:
		fmt.Fprintf(out, "The level is raised in %v unless a process starts, or now by `miructl cluster level raise`.\n", time.Duration(v.RaiseInS)*time.Second)
	}
	if v.ShardsBehind > 0 {
		fmt.Fprintf(out, "Shards below this level: %d. A shard follows when it has a leader and all its stores run.\n", v.ShardsBehind)
	}
	if v.CanRollBack {
		fmt.Fprintf(out, "Rollback: possible, to any release that supports level %d.\n", v.Level)
		return
	}
	fmt.Fprintf(out, "Rollback: to a release below level %d only by restoring a backup.\n", v.Level)
}

// hint returns the short remark that `cluster status` shows if a raise of the feature level is blocked or pending.
func (v levelView) hint() string {
	switch {
	case len(v.Blockers) > 0:
		return "raise blocked, see `miructl cluster level`"
	case v.Level < v.Newest, v.ShardsBehind > 0:
		return "raise pending, see `miructl cluster level`"
	}
	return ""
}
