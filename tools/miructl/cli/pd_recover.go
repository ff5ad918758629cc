package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// driverRecovery is one run of the command `pd recover`.
type driverRecovery struct {
	recoverOptions
	env       *env
	allowOpen bool
}

func newPDRecover(e *env) *cobra.Command {
	r := &driverRecovery{env: e}
	cmd := &cobra.Command{
		Use:   "recover [--dead STORE,...] [--commit]",
		Short: "Rebuild the placement drivers' data from the stores",
		Long: `Rebuild the placement drivers' data from the copies that the stores keep: routes,
stores, users, namespaces, quotas and settings.

Start the drivers with empty directories, and all stores. Give a driver's address in
--endpoints, and a node certificate if the cluster has them. Without --commit, the
command only shows the plan. It is safe to run it again.

Exit code 6: something blocks the recovery, such as a store that has not called.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return r.run(cmd) },
	}
	cmd.Flags().UintSliceVar(&r.dead, "dead", nil, "`stores` that will never return; they are banned permanently")
	cmd.Flags().BoolVar(&r.commit, "commit", false, "run the recovery")
	cmd.Flags().BoolVar(&r.allowOpen, "allow-open", false, "confirm that the cluster had no authentication")
	cmd.Flags().StringVar(&r.confirm, "confirm", "", "confirmation `sentence` for --dead, for scripts (default prompt)")
	return cmd
}

func (r *driverRecovery) run(cmd *cobra.Command) error {
	view, err := r.ask(cmd.Context(), false)
	if err != nil {
		return err
	}
	if r.env.output == outputTable {
		for _, line := range view.Statement {
			fmt.Fprintln(cmd.OutOrStdout(), line)
		}
	}
	if r.commit && !view.Committed && len(view.Obstacles) == 0 {
		if len(r.dead) > 0 {
			if err := r.confirmed(cmd, "ban stores "+listed(r.dead)); err != nil {
				return err
			}
		}
		if view, err = r.ask(cmd.Context(), true); err != nil {
			return fmt.Errorf("%w\nThe recovery may have taken effect: run the command again.", err)
		}
	}
	if err := r.env.show(cmd, view, view.showOutcome); err != nil {
		return err
	}
	if len(view.Obstacles) > 0 {
		return exit.Negative(fmt.Errorf("nothing was changed:\n  %s", strings.Join(view.Obstacles, "\n  ")))
	}
	return nil
}

func (r *driverRecovery) ask(ctx context.Context, commit bool) (view driverRecoveryView, err error) {
	request := &pdpb.RecoverDriversRequest{Commit: commit, AllowOpen: r.allowOpen}
	for _, store := range r.dead {
		request.DeadStores = append(request.DeadStores, uint64(store))
	}
	err = r.env.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		resp, err := pd.Placement().RecoverDrivers(ctx, request)
		if err != nil {
			return r.env.Explain(err)
		}
		view = driverRecoveryView{append([]string{}, resp.Statement...), append([]string{}, resp.Obstacles...), resp.Open, resp.Committed}
		return nil
	})
	return view, err
}

type driverRecoveryView struct {
	Statement []string `json:"statement"`
	Obstacles []string `json:"obstacles"`
	Open      bool     `json:"open"`
	Committed bool     `json:"committed"`
}

func (v driverRecoveryView) showOutcome(out io.Writer) {
	switch {
	case len(v.Obstacles) > 0:
	case v.Committed:
		fmt.Fprintln(out, "\nRecovered. Stores and routers reconnect by themselves: see miructl cluster health.")
	case v.Open:
		fmt.Fprintln(out, "\nNothing has been changed. To do it, add --commit --allow-open.")
	default:
		fmt.Fprintln(out, "\nNothing has been changed. To do it, add --commit.")
	}
}
