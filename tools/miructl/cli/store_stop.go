package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// If a store can safely stop, the placement driver's answer starts with this text. miructl can rely on the wording,
// because it is the same in every release.
const stoppable = "it can be stopped now"

func okToStop(e *env) *cobra.Command {
	var wait time.Duration
	var dryRun, release bool
	c := &cobra.Command{
		Use: "ok-to-stop (ID | ADDRESS)", Short: "Check that every shard stays available without a store; exit code 6 if not",
		Long: `Check that every shard stays available without a store, and take the grant to
stop it; exit code 6 if not. One store has the grant at a time, until it has
started again or for 5 minutes. Asking again for the same store renews it.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if wait < 0 {
				return exit.Misuse(fmt.Errorf("--wait %v: choose a positive duration, such as 5m", wait))
			}
			if release && (dryRun || wait > 0) {
				return exit.Misuse(errors.New("--release checks nothing: leave out --dry-run and --wait"))
			}
			if release {
				return e.releaseStop(cmd, args[0])
			}
			err := e.awaitStoppable(cmd, wait, func(ctx context.Context, pd *pdclient.Client) error {
				return e.tryStop(ctx, cmd, pd, args[0], dryRun)
			})
			if err != nil {
				return err
			}
			return e.showStatement(cmd, "store "+args[0]+" can be stopped now")
		},
	}
	c.Flags().DurationVar(&wait, "wait", 0, "repeat the check for this long, unless no placement driver answers for --timeout")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only check, and take no grant")
	c.Flags().BoolVar(&release, "release", false, "give the grant back, because the store will not be stopped")
	return c
}

// awaitStoppable waits until the placement driver says that a store may stop, but no longer than "wait". It calls
// "try" repeatedly to ask the driver.
//
// If the drivers are unreachable, awaitStoppable gives up after --timeout. That is long enough for the drivers to
// elect a leader, and short enough not to hold up the shutdown of a whole cluster.
func (e *env) awaitStoppable(cmd *cobra.Command, wait time.Duration, try func(context.Context, *pdclient.Client) error) error {
	again := time.NewTicker(500 * time.Millisecond)
	defer again.Stop()
	began := time.Now()
	answered, shown := began, ""
	for {
		err := e.AskPD(cmd.Context(), try)
		switch {
		case time.Since(began) >= wait:
			return err
		case exit.IsNegative(err):
			answered = time.Now()
		case !exit.IsUnreachable(err), time.Since(answered) >= e.Timeout:
			return err
		}
		if err.Error() != shown {
			shown = err.Error()
			fmt.Fprintln(cmd.ErrOrStderr(), "waiting:", shown)
		}
		select {
		case <-again.C:
		case <-cmd.Context().Done():
			return err
		}
	}
}

func (e *env) tryStop(ctx context.Context, cmd *cobra.Command, pd *pdclient.Client, store string, dryRun bool) error {
	id, err := e.resolveStore(ctx, pd, store)
	if err != nil {
		return err
	}
	if err := e.checkStoppable(ctx, pd, id); err != nil || dryRun {
		return err
	}
	return e.takeStopGrant(ctx, cmd, pd, id)
}

// checkStoppable asks the placement driver whether a store can stop, without taking the grant to stop. Unlike the
// request for that grant, this query needs only the role "monitor", and is not written to the audit log.
func (e *env) checkStoppable(ctx context.Context, pd *pdclient.Client, id uint64) error {
	answer, err := pd.Placement().Why(ctx, &pdpb.WhyRequest{Store: id})
	if err != nil {
		return e.Explain(err)
	}
	for _, r := range answer.Remarks {
		if r.Scheduler != "stop" {
			continue
		}
		if strings.HasPrefix(r.Text, stoppable) {
			return nil
		}
		return exit.Negative(fmt.Errorf("store %d: %s", id, r.Text))
	}
	return errors.New("the placement driver did not say whether the store can stop: use the miructl of its release")
}

// takeStopGrant asks the placement driver for permission to stop a store. Only one store at a time gets that
// permission. If the user lacks the right to ask for it, takeStopGrant only warns, so that a script can run with the
// role monitor.
func (e *env) takeStopGrant(ctx context.Context, cmd *cobra.Command, pd *pdclient.Client, id uint64) error {
	grant, err := pd.Placement().GrantStop(ctx, id)
	switch code := status.Code(err); {
	case code == codes.PermissionDenied:
		cmd.PrintErrf("warning: no grant was taken, so make sure that no other store stops meanwhile: %v\n", err)
	case err != nil:
		return e.Explain(err)
	case grant.Obstacle != "":
		return exit.Negative(fmt.Errorf("store %d: it must not be stopped now: %s", id, grant.Obstacle))
	case grant.ForMs > 0:
		cmd.PrintErrf("No other store may stop until store %d is back, for at most %v.\n", id, time.Duration(grant.ForMs)*time.Millisecond)
	}
	return nil
}

func (e *env) releaseStop(cmd *cobra.Command, store string) error {
	return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
		id, err := e.resolveStore(ctx, pd, store)
		if err != nil {
			return err
		}
		if err := pd.Placement().ReleaseStop(ctx, id); err != nil {
			return e.Explain(err)
		}
		return e.showStatement(cmd, "store "+store+" holds no grant to stop")
	})
}

// resolveStore converts the user's argument, an ID or an address, to a store ID. If several stores have had the
// address, it picks the one that last reported to the placement driver. Picking the newest store would be wrong if
// the machine has gone back to an older store's disk.
func (e *env) resolveStore(ctx context.Context, pd *pdclient.Client, store string) (uint64, error) {
	if !strings.Contains(store, ":") {
		return storeID(store)
	}
	answer, err := pd.ListStores(ctx)
	if err != nil {
		return 0, e.Explain(err)
	}
	var last *pdpb.StoreStatus
	// Several stores may have had this address, so pick the one with the latest report. The list is sorted by ID, so
	// the highest ID wins a tie.
	for _, s := range answer.Stores {
		if s.GetStore().GetAddr() == store && (last == nil || s.LastReportMsAgo <= last.LastReportMsAgo) {
			last = s
		}
	}
	id := last.GetStore().GetId()
	if id == 0 {
		return 0, exit.Misuse(fmt.Errorf("no store has the address %s: miructl store ls shows them", store))
	}
	return id, nil
}
