package cli

import (
	"context"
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
	drain := &cobra.Command{Use: "drain ID", Short: "Move everything off a store, so that it can be switched off"}
	undrain := &cobra.Command{Use: "undrain ID", Short: "Cancel a drain"}
	remove := &cobra.Command{Use: "remove ID", Short: "Permanently remove an empty or lost store"}
	replace := &cobra.Command{Use: "replace ID", Short: "Approve the replacement of a store whose data directory is unusable"}
	label := &cobra.Command{
		Use: "label ID NAME=VALUE...", Short: "Set the labels of a store; NAME= removes a label",
		Args: cobra.MinimumNArgs(2),
	}
	weight := &cobra.Command{
		Use: "weight ID WEIGHT", Short: "Set a store's share of replicas and leaders, in the unit of \"store ls\": 0 is none, and auto follows its disk",
		Args: cobra.ExactArgs(2),
	}
	for c, action := range map[*cobra.Command]pdpb.StoreAction{
		drain: pdpb.StoreAction_STORE_ACTION_DRAIN, undrain: pdpb.StoreAction_STORE_ACTION_UNDRAIN,
		remove: pdpb.StoreAction_STORE_ACTION_REMOVE, label: pdpb.StoreAction_STORE_ACTION_LABEL,
		weight: pdpb.StoreAction_STORE_ACTION_WEIGH, replace: pdpb.StoreAction_STORE_ACTION_REPLACE,
	} {
		if c.Args == nil {
			c.Args = cobra.ExactArgs(1)
		}
		var dry, yes bool
		c.Flags().BoolVar(&dry, "dry-run", false, "only show the effect")
		if c == remove {
			c.Flags().BoolVar(&yes, "yes", false, "skip the confirmation; the store's id can never be reused")
		}
		c.RunE = func(cmd *cobra.Command, args []string) error {
			req, err := steerRequest(action, args)
			if err != nil {
				return err
			}
			if req.DryRun = dry; c == remove && !yes && !dry {
				if err := confirm(cmd, "remove store "+args[0]); err != nil {
					return err
				}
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
	}
	return []*cobra.Command{drain, undrain, remove, replace, label, weight, getStore(e), okToStop(e), beforeStop(e)}
}

func steerRequest(action pdpb.StoreAction, args []string) (*pdpb.SteerStoreRequest, error) {
	id, err := storeID(args[0])
	if err != nil {
		return nil, err
	}
	req := &pdpb.SteerStoreRequest{Store: id, Action: action}
	switch action {
	case pdpb.StoreAction_STORE_ACTION_LABEL:
		req.Labels = map[string]string{}
		for _, pair := range args[1:] {
			name, value, ok := strings.Cut(pair, "=")
			if !ok || name == "" {
				return nil, exit.Misuse(fmt.Errorf("%q is no label: write name=value, such as zone=a", pair))
			}
			req.Labels[name] = value
		}
	case pdpb.StoreAction_STORE_ACTION_WEIGH:
		if args[1] == "auto" {
			req.Action = pdpb.StoreAction_STORE_ACTION_RESET_WEIGHT
		} else if req.Weight, err = strconv.ParseFloat(args[1], 64); err != nil {
			return nil, exit.Misuse(fmt.Errorf("%q is no weight: choose a number, such as 1, or auto", args[1]))
		}
	default: // the other actions need no argument besides the store's ID
	}
	return req, nil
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
