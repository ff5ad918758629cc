package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// storeAdminCommands returns the subcommands of `store` that change a store.
func storeAdminCommands(e *env) []*cobra.Command {
	return []*cobra.Command{
		drainStores(e), undrainStores(e), removeStore(e), replaceStore(e), labelStore(e), weighStore(e), getStore(e), okToStop(e), beforeStop(e),
	}
}

// steering completes a command that sends one SteerStoreRequest, and whose first argument is a store. The callback fills
// in the rest of the request.
func (e *env) steering(c *cobra.Command, action pdpb.StoreAction, fill func(req *pdpb.SteerStoreRequest, args []string) error) *cobra.Command {
	var dry bool
	c.Flags().BoolVar(&dry, "dry-run", false, "only show the effect")
	c.RunE = func(cmd *cobra.Command, args []string) error {
		id, err := storeID(args[0])
		if err != nil {
			return err
		}
		req := &pdpb.SteerStoreRequest{Store: id, Action: action, DryRun: dry}
		if err := fill(req, args); err != nil {
			return err
		}
		return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
			answer, err := pd.Placement().SteerStore(ctx, req)
			if err != nil {
				return e.Explain(err)
			}
			view := statementView{DryRun: dry, Statement: list(answer.Statement)}
			return e.show(cmd, view, view.show)
		})
	}
	return c
}

func removeStore(e *env) *cobra.Command {
	c := &cobra.Command{Use: "remove ID", Short: "Permanently remove an empty or lost store", Args: cobra.ExactArgs(1)}
	var yes bool
	c.Flags().BoolVar(&yes, "yes", false, "skip the confirmation; the store's id can never be reused")
	return e.steering(c, pdpb.StoreAction_STORE_ACTION_REMOVE, func(req *pdpb.SteerStoreRequest, args []string) error {
		if yes || req.DryRun {
			return nil
		}
		return confirm(c, "remove store "+args[0])
	})
}

func replaceStore(e *env) *cobra.Command {
	c := &cobra.Command{Use: "replace ID", Short: "Approve the replacement of a store whose data directory is unusable", Args: cobra.ExactArgs(1)}
	return e.steering(c, pdpb.StoreAction_STORE_ACTION_REPLACE, func(*pdpb.SteerStoreRequest, []string) error { return nil })
}

func labelStore(e *env) *cobra.Command {
	c := &cobra.Command{Use: "label ID NAME=VALUE...", Short: "Set the labels of a store; NAME= removes a label", Args: cobra.MinimumNArgs(2)}
	return e.steering(c, pdpb.StoreAction_STORE_ACTION_LABEL, func(req *pdpb.SteerStoreRequest, args []string) error {
		req.Labels = map[string]string{}
		for _, pair := range args[1:] {
			name, value, ok := strings.Cut(pair, "=")
			if !ok || name == "" {
				return exit.Misuse(fmt.Errorf("%q is no label: write name=value, such as zone=a", pair))
			}
			req.Labels[name] = value
		}
		return nil
	})
}

func weighStore(e *env) *cobra.Command {
	c := &cobra.Command{
		Use: "weight ID [WEIGHT]", Short: "Set a store's share of replicas and leaders, or of the leaders alone",
		Long: `Set a store's share of replicas and leaders, or of the leaders alone.

WEIGHT is in the unit of "store ls": 0 empties the store, and auto follows the size of its disk.

--leaders takes the place of WEIGHT, and moves no replica. The usual weight for leaders is 1. With 0, the store
leads a shard only while no other store can, and for a moment after it has won an election.`,
		Args: func(cmd *cobra.Command, args []string) error {
			if err := cobra.RangeArgs(1, 2)(cmd, args); err != nil {
				return err
			}
			if cmd.Flags().Changed("leaders") == (len(args) == 2) {
				return exit.Misuse(errors.New("give either a weight, or --leaders for the leaders alone"))
			}
			return nil
		},
	}
	var leaders string
	var life time.Duration
	c.Flags().StringVar(&leaders, "leaders", "", "set only the `weight` for leaders: 0 keeps them off the store, and auto ends that")
	c.Flags().Var((*spanFlag)(&life), "for", "end the weight for leaders after this time, such as 1h or 2d")
	return e.steering(c, pdpb.StoreAction_STORE_ACTION_WEIGH, func(req *pdpb.SteerStoreRequest, args []string) (err error) {
		text, reset := leaders, pdpb.StoreAction_STORE_ACTION_RESET_LEADER_WEIGHT
		switch ofLeaders := c.Flags().Changed("leaders"); {
		case life > 0 && (!ofLeaders || leaders == "auto"):
			return exit.Misuse(errors.New("--for needs --leaders with a number, as in --leaders 0 --for 1h"))
		case life != 0 && life < time.Second:
			return exit.Misuse(fmt.Errorf("--for %v: at least 1s; without it the weight has no end", life))
		case ofLeaders:
			req.Action, req.ForMs = pdpb.StoreAction_STORE_ACTION_WEIGH_LEADERS, uint64(life.Milliseconds())
		default:
			text, reset = args[1], pdpb.StoreAction_STORE_ACTION_RESET_WEIGHT
		}
		if text == "auto" {
			req.Action = reset
		} else if req.Weight, err = strconv.ParseFloat(text, 64); err != nil {
			return exit.Misuse(fmt.Errorf("%q is no weight: choose a number, such as 1, or auto", text))
		}
		return nil
	})
}

func storeID(text string) (uint64, error) { return idOf(text, "store") }

func idOf(text, what string) (uint64, error) {
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil || id == 0 {
		return 0, exit.Misuse(fmt.Errorf("%q is no %s id: miructl %s ls shows them", text, what, what))
	}
	return id, nil
}

// statementView is the output of a command that changes the cluster. Its lines of text say what was done, or in a dry
// run what would be done.
type statementView struct {
	DryRun    bool     `json:"dry_run,omitempty"`
	Statement []string `json:"statement"`
}

func (v statementView) show(out io.Writer) {
	if v.DryRun {
		fmt.Fprintln(out, "Would be done:")
	}
	for _, s := range v.Statement {
		fmt.Fprintln(out, s)
	}
}

func (e *env) showStatement(cmd *cobra.Command, lines ...string) error {
	view := statementView{Statement: lines}
	return e.show(cmd, view, view.show)
}

func getStore(e *env) *cobra.Command {
	return &cobra.Command{
		Use: "get ID", Short: "Show one store and its replicas", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := storeID(args[0])
			if err != nil {
				return err
			}
			return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				stores, err := pd.ListStores(ctx)
				if err != nil {
					return e.Explain(err)
				}
				i := slices.IndexFunc(stores.Stores, func(s *pdpb.StoreStatus) bool { return s.Store.Id == id })
				if i < 0 {
					return exit.Negative(fmt.Errorf("there is no store %d", id))
				}
				shards, err := pd.ListShards(ctx)
				if err != nil {
					return e.Explain(err)
				}
				view := oneStoreView{storeView: viewStore(stores.Stores[i]), Shards: []shardView{}}
				for _, s := range viewShards(shards.Shards).Shards {
					if slices.Contains(s.Stores, id) {
						view.Shards = append(view.Shards, s)
					}
				}
				return e.show(cmd, view, view.show)
			})
		},
	}
}

type oneStoreView struct {
	storeView
	Shards []shardView `json:"shards"`
}

func (v oneStoreView) show(out io.Writer) {
	rows := []table.Row{
		{"address", v.Addr},
		{"state", v.State},
		{"boot", v.Boot},
		{"weight", v.weightText()},
		{"labels", labelsText(v.Labels)},
		{"reported", agoText(v.LastReportMsAgo)},
		{"disk", bytesText(v.AvailableBytes) + " free of " + bytesText(v.CapacityBytes)},
		{"log", bytesText(v.LogBytes) + " of " + bytesText(v.LogLimitBytes)},
		{"replicas", fmt.Sprintf("%d, leads %d", v.Replicas, v.Leaders)},
	}
	if note := v.note(); note != "" {
		rows = append(rows, table.Row{"note", note})
	}
	if p := v.Process; p != nil {
		uptime := (time.Duration(p.UptimeMs) * time.Millisecond).Truncate(time.Second)
		rows = append(rows, table.Row{"version", p.Version}, table.Row{"process", fmt.Sprintf("up for %v, using %.2f cores and %s of memory",
			uptime, p.CPUCores, bytesText(p.ResidentBytes))})
	}
	fmt.Fprintf(out, "store %d\n\n", v.ID)
	grid(out, nil, rows)
	fmt.Fprintln(out)
	shardsView{v.Shards}.show(out)
}

func labelsText(labels map[string]string) string {
	var words []string
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		words = append(words, name+"="+labels[name])
	}
	return strings.Join(words, " ")
}
