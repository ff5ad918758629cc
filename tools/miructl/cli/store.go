package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/adminview"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func newStore(e *env) *cobra.Command {
	ls := &cobra.Command{
		Use:   "ls",
		Short: "List the stores",
		Long: `List the stores.

BOOT counts a store's starts, LOG is the size of its Raft log, and FREE is the space on its data disk.
WEIGHT is its relative share of the replicas. It follows the size of the disk, unless "store weight" has set it.
NOTE appears if a store has a weight for leaders, or is drained and can be removed.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				answer, err := pd.ListStores(ctx)
				if err != nil {
					return e.Explain(err)
				}
				view := storesView{Stores: []storeView{}}
				for _, s := range answer.Stores {
					view.Stores = append(view.Stores, viewStore(s))
				}
				return e.show(cmd, view, view.show)
			})
		},
	}
	return group("store", "Inspect and manage storage nodes", append([]*cobra.Command{ls}, storeAdminCommands(e)...)...)
}

type storesView struct {
	Stores []storeView `json:"stores"`
}

type storeView struct{ adminview.Store }

func viewStore(a *pdpb.StoreStatus) storeView { return storeView{adminview.StoreOf(a)} }

func (v storeView) weightText() string {
	if v.WeightSet {
		return fmt.Sprint(v.Weight, " (set)")
	}
	return fmt.Sprint(v.Weight)
}

// note returns what an administrator has done to the store, if the other columns do not show it.
func (v storeView) note() string {
	switch {
	case v.Drained:
		return "drained and empty"
	case v.LeaderWeight == nil:
		return ""
	case v.LeaderWeightLeftMs == 0:
		return fmt.Sprintf("weight %v for leaders", *v.LeaderWeight)
	}
	left := time.Duration(v.LeaderWeightLeftMs) * time.Millisecond
	return fmt.Sprintf("weight %v for leaders, %v left", *v.LeaderWeight, left.Round(time.Second))
}

// show keeps the first five columns in place, because scripts such as the chart's preflight read them by position.
func (v storesView) show(out io.Writer) {
	header := table.Row{"id", "addr", "state", "boot", "replicas", "leaders", "log", "free", "weight", "reported"}
	if slices.ContainsFunc(v.Stores, func(s storeView) bool { return s.note() != "" }) {
		header = append(header, "note")
	}
	var rows []table.Row
	for _, s := range v.Stores {
		free := "-"
		if s.CapacityBytes > 0 {
			free = bytesText(s.AvailableBytes) + " of " + bytesText(s.CapacityBytes)
		}
		row := table.Row{
			s.ID, s.Addr, s.State, s.Boot, s.Replicas, s.Leaders, bytesText(s.LogBytes), free, s.weightText(), agoText(s.LastReportMsAgo), s.note(),
		}
		rows = append(rows, row[:len(header)])
	}
	grid(out, header, rows, "id", "boot", "replicas", "leaders", "log", "free")
}
