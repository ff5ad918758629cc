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
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newLevel(e *env) *cobra.Command {
	show := &cobra.Command{
		Use: "level", Short: "Show the feature level, what blocks its raise, and whether a rollback is possible", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error { return e.showLevel(ctx, cmd, pd) })
		},
	}
	show.AddCommand(&cobra.Command{
		Use: "raise", Short: "Raise the feature level without the waiting time; this cannot be undone", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error { return e.raiseLevel(ctx, cmd, pd) })
		},
	})
	return show
}

// raiseLevel raises the cluster's feature level, and fails unless the cluster is at the newest level afterwards. That
// final check is needed because a placement driver of an older release stops at the highest level that its release
// knows, and still reports success.
func (e *env) raiseLevel(ctx context.Context, cmd *cobra.Command, pd *pdclient.Client) error {
	status, err := pd.ClusterStatus(ctx)
	if err != nil {
		return e.Explain(err)
	}
	if status.Level == nil {
		return raiseBlocked(adminview.OldDriver(status))
	}
	if err := pd.Placement().RaiseLevel(ctx); err != nil {
		return e.Explain(err)
	}
	if status, err = pd.ClusterStatus(ctx); err != nil {
		return e.Explain(err)
	}
	view := viewLevel(status)
	if err := e.show(cmd, view, view.show); err != nil || view.Level >= view.Newest {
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
	return e.show(cmd, view, view.show)
}

type levelView adminview.Level

func viewLevel(a *pdpb.ClusterStatusResponse) levelView { return levelView(adminview.LevelOf(a)) }

func (v levelView) show(out io.Writer) {
	fmt.Fprintf(out, "feature level %d (newest: %d)\n", v.Level, v.Newest)
	switch {
	case len(v.Blockers) > 0:
		fmt.Fprintln(out, "The raise is blocked:")
		for _, b := range v.Blockers {
			fmt.Fprintln(out, "  "+b)
		}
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
