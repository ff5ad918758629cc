package cli

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/adminview"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// drainPatience is how long --wait goes on while no drain can advance. It outlasts the restart of a store.
const drainPatience = 2 * time.Minute

func drainStores(e *env) *cobra.Command {
	c := &cobra.Command{
		Use: "drain ID...", Short: "Move everything off stores, so that they can be switched off",
		Long: `Move everything off stores, so that they can be switched off.

Name all stores that are to go in one command. Either all of them drain or none does, no replica moves to one of them,
and --dry-run shows the cluster without them.

--wait exits with 6 if a drain is cancelled, or none has been able to advance for 2 minutes. The drains go on without it.`,
		Args: cobra.MinimumNArgs(1),
	}
	var wait bool
	var awaited []uint64
	c.Flags().BoolVar(&wait, "wait", false, "wait until the stores are empty and show progress")
	send := e.steering(c, pdpb.StoreAction_STORE_ACTION_DRAIN, func(req *pdpb.SteerStoreRequest, args []string) (err error) {
		awaited, err = nameStores(req, args)
		wait = wait && !req.DryRun
		return err
	}).RunE
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if err := send(cmd, args); err != nil || !wait {
			return err
		}
		return e.awaitDrains(cmd, awaited)
	}
	return c
}

func undrainStores(e *env) *cobra.Command {
	c := &cobra.Command{Use: "undrain ID...", Short: "Cancel the drain of stores", Args: cobra.MinimumNArgs(1)}
	return e.steering(c, pdpb.StoreAction_STORE_ACTION_UNDRAIN, func(req *pdpb.SteerStoreRequest, args []string) error {
		_, err := nameStores(req, args)
		return err
	})
}

// nameStores puts the stores of a command line into the request, and returns them. If there are several, the field for a
// single store stays empty, so that an older placement driver refuses the request and does not act on a part of it.
func nameStores(req *pdpb.SteerStoreRequest, args []string) (ids []uint64, err error) {
	for _, arg := range args {
		id, err := storeID(arg)
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	if len(ids) > 1 {
		req.Store, req.Stores = 0, ids
	}
	return ids, nil
}

// awaitDrains shows the progress of the stores' drains until all of them are empty.
func (e *env) awaitDrains(cmd *cobra.Command, ids []uint64) error {
	shown, empty := map[uint64]string{}, map[uint64]bool{}
	advanced := time.Now()
	return e.poll(cmd, func(ctx context.Context, pd *pdclient.Client) (bool, error) {
		answer, err := pd.Placement().ListOperators(ctx, 0)
		if err != nil {
			return false, e.Explain(err)
		}
		var unfinished *pdpb.Drain
		for _, id := range ids {
			i := slices.IndexFunc(answer.Drains, func(d *pdpb.Drain) bool { return d.Store == id })
			if i < 0 && empty[id] {
				continue // It may have been removed as soon as it was empty.
			}
			if i < 0 {
				return false, exit.Negative(fmt.Errorf("store %d is no longer draining: the drain was cancelled, or the store was removed", id))
			}
			d := answer.Drains[i]
			if text := drainView(adminview.DrainOf(d)).text(); text != shown[id] {
				shown[id] = text
				fmt.Fprintln(cmd.ErrOrStderr(), text)
			}
			empty[id] = d.Empty
			if d.Empty {
				continue
			}
			unfinished = d
			if d.Obstacle == "" || slices.ContainsFunc(answer.Running, func(op *pdpb.Operator) bool { return op.By == "drain" }) {
				advanced = time.Now()
			}
		}
		if unfinished != nil && time.Since(advanced) > drainPatience {
			return false, exit.Negative(fmt.Errorf("the drain of store %d cannot end, because %s; it goes on when that obstacle is gone",
				unfinished.Store, unfinished.Obstacle))
		}
		return unfinished == nil, nil
	})
}
