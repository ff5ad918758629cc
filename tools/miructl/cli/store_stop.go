package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// stoppable starts the placement driver's remark about a store that may stop, in every release.
const stoppable = "it can be stopped now"

func okToStop(e *env) *cobra.Command {
	var wait time.Duration
	c := &cobra.Command{
		Use: "ok-to-stop (ID | ADDRESS)", Short: "Check that every shard stays available without a store; exit code 6 if not",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if wait < 0 {
				return misuse{fmt.Errorf("--wait %v: choose a positive duration, such as 5m", wait)}
			}
			if err := e.awaitStoppable(cmd, args[0], wait); err != nil {
				return err
			}
			return e.showStatement(cmd, "store "+args[0]+" can be stopped now")
		},
	}
	c.Flags().DurationVar(&wait, "wait", 0, "repeat the check for this long, unless no placement driver answers for --timeout")
	return c
}

// awaitStoppable outlasts an election among the placement drivers, but not their absence: a stop
// hook must not delay the shutdown of a whole cluster.
func (e *env) awaitStoppable(cmd *cobra.Command, store string, wait time.Duration) error {
	again := time.NewTicker(500 * time.Millisecond)
	defer again.Stop()
	began := time.Now()
	answered, shown := began, ""
	for {
		err := e.askPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
			return e.checkStoppable(ctx, pd, store)
		})
		switch {
		case time.Since(began) >= wait:
			return err
		case errors.As(err, new(negative)):
			answered = time.Now()
		case !errors.As(err, new(unreachable)), time.Since(answered) >= e.timeout:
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

func (e *env) checkStoppable(ctx context.Context, pd *pdclient.Client, store string) error {
	id, err := e.resolveStore(ctx, pd, store)
	if err != nil {
		return err
	}
	answer, err := pd.Placement().Why(ctx, &pdpb.WhyRequest{Store: id})
	if err != nil {
		return e.explain(err)
	}
	for _, r := range answer.Remarks {
		if r.Scheduler != "stop" {
			continue
		}
		if strings.HasPrefix(r.Text, stoppable) {
			return nil
		}
		return negative{fmt.Errorf("store %d: %s", id, r.Text)}
	}
	return errors.New("the placement driver did not say whether the store can stop: use the miructl of its release")
}

// resolveStore takes an ID or an address. Of several stores at one address, the newest has
// replaced the others.
func (e *env) resolveStore(ctx context.Context, pd *pdclient.Client, store string) (uint64, error) {
	if !strings.Contains(store, ":") {
		return storeID(store)
	}
	answer, err := pd.ListStores(ctx)
	if err != nil {
		return 0, e.explain(err)
	}
	var id uint64
	for _, s := range answer.Stores {
		if s.GetStore().GetAddr() == store {
			id = max(id, s.GetStore().GetId())
		}
	}
	if id == 0 {
		return 0, misuse{fmt.Errorf("no store has the address %s: miructl store ls shows them", store)}
	}
	return id, nil
}
