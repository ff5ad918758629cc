package cli

import (
	"context"
	"io"
	"maps"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func newStore(e *env) *cobra.Command {
	ls := &cobra.Command{
		Use:   "ls",
		Short: "List the stores",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.askPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				answer, err := pd.ListStores(ctx)
				if err != nil {
					return e.explain(err)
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

type storeView struct {
	ID              uint64            `json:"id"`
	Addr            string            `json:"addr"`
	MetricsAddr     string            `json:"metrics_addr"`
	State           string            `json:"state"`
	Boot            uint64            `json:"boot"`
	Labels          map[string]string `json:"labels,omitempty"`
	Weight          float64           `json:"weight"`
	Replicas        uint32            `json:"replicas"`
	Leaders         uint32            `json:"leaders"`
	LastReportMsAgo uint64            `json:"last_report_ms_ago"`
	CapacityBytes   uint64            `json:"capacity_bytes"`
	AvailableBytes  uint64            `json:"available_bytes"`
	LogBytes        uint64            `json:"log_bytes"`
	LogLimitBytes   uint64            `json:"log_limit_bytes"`
	LogState        string            `json:"log_state"`
}

func viewStore(s *pdpb.StoreStatus) storeView {
	return storeView{
		ID:              s.GetStore().GetId(),
		Addr:            s.GetStore().GetAddr(),
		MetricsAddr:     s.GetStore().GetMetricsAddr(),
		State:           stateText(s.GetStore().GetState()),
		Boot:            s.GetStore().GetBoot(),
		Labels:          labelsOf(s.GetStore()),
		Weight:          weightOf(s.GetStore()),
		Replicas:        s.Replicas,
		Leaders:         s.Leaders,
		LastReportMsAgo: s.LastReportMsAgo,
		CapacityBytes:   s.GetStats().GetCapacityBytes(),
		AvailableBytes:  s.GetStats().GetAvailableBytes(),
		LogBytes:        s.GetStats().GetLogBytes(),
		LogLimitBytes:   s.GetStats().GetLogLimitBytes(),
		LogState:        s.GetStats().GetLogState(),
	}
}

// labelsOf returns a store's own labels, overridden by the administrator's.
func labelsOf(s *metapb.Store) map[string]string {
	labels := maps.Clone(s.GetLabels())
	for name, value := range s.GetGivenLabels() {
		if labels == nil {
			labels = map[string]string{}
		}
		if labels[name] = value; value == "" {
			delete(labels, name)
		}
	}
	return labels
}

func weightOf(s *metapb.Store) float64 {
	if s.GetWeight() == 0 && s.Weight == nil {
		return 1
	}
	return s.GetWeight()
}

func stateText(s metapb.StoreState) string {
	return strings.ToLower(strings.TrimPrefix(s.String(), "STORE_STATE_"))
}

func (v storesView) show(out io.Writer) {
	var rows []table.Row
	for _, s := range v.Stores {
		free := "-"
		if s.CapacityBytes > 0 {
			free = bytesText(s.AvailableBytes) + " of " + bytesText(s.CapacityBytes)
		}
		rows = append(rows, table.Row{
			s.ID, s.Addr, s.State, s.Boot, s.Replicas, s.Leaders, bytesText(s.LogBytes), free, agoText(s.LastReportMsAgo),
		})
	}
	grid(out, table.Row{"id", "addr", "state", "boot", "replicas", "leaders", "log", "free", "reported"}, rows,
		"id", "boot", "replicas", "leaders", "log", "free")
}
