package adminview

import (
	"maps"
	"strings"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Store is a store with its last report.
type Store struct {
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

// StoreOf converts a store's status to a Store for display.
func StoreOf(s *pdpb.StoreStatus) Store {
	return Store{
		ID:              s.GetStore().GetId(),
		Addr:            s.GetStore().GetAddr(),
		MetricsAddr:     s.GetStore().GetMetricsAddr(),
		State:           StateText(s.GetStore().GetState()),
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

// labelsOf merges a store's own labels with the labels that an administrator has given it. The administrator's value
// wins, and an empty value removes the label.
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

// StateText returns the lower-case name of a store's state, for display.
func StateText(s metapb.StoreState) string {
	return strings.ToLower(strings.TrimPrefix(s.String(), "STORE_STATE_"))
}
