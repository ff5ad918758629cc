package adminview

import (
	"maps"
	"math"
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
	WeightSet       bool              `json:"weight_set"`
	Replicas        uint32            `json:"replicas"`
	Leaders         uint32            `json:"leaders"`
	LastReportMsAgo uint64            `json:"last_report_ms_ago"`
	CapacityBytes   uint64            `json:"capacity_bytes"`
	AvailableBytes  uint64            `json:"available_bytes"`
	LogBytes        uint64            `json:"log_bytes"`
	LogLimitBytes   uint64            `json:"log_limit_bytes"`
	LogState        string            `json:"log_state"`
	// LeaderWeight is nil unless an administrator has set it. LeaderWeightLeftMs is zero if it has no end.
	LeaderWeight       *float64 `json:"leader_weight,omitempty"`
	LeaderWeightLeftMs uint64   `json:"leader_weight_left_ms,omitempty"`
	// Drained says that the store is drained and empty, whether or not it runs.
	Drained bool `json:"drained,omitempty"`
	// Process is nil for a store that has not reported to this placement driver.
	Process *Process `json:"process,omitempty"`
}

// Process describes a store's process as of its last report. pdpb.ProcessUsage explains the fields.
type Process struct {
	Version       string  `json:"version"`
	UptimeMs      uint64  `json:"uptime_ms"`
	CPUCores      float64 `json:"cpu_cores"`
	ResidentBytes uint64  `json:"resident_bytes"`
	MemoryBytes   uint64  `json:"memory_bytes"`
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
		Weight:          weightOf(s),
		WeightSet:       s.GetStore() != nil && s.Store.Weight != nil,
		Replicas:        s.Replicas,
		Leaders:         s.Leaders,
		LastReportMsAgo: s.LastReportMsAgo,
		CapacityBytes:   s.GetStats().GetCapacityBytes(),
		AvailableBytes:  s.GetStats().GetAvailableBytes(),
		LogBytes:        s.GetStats().GetLogBytes(),
		LogLimitBytes:   s.GetStats().GetLogLimitBytes(),
		LogState:        s.GetStats().GetLogState(),
		Process:         processOf(s.GetStats().GetProcess()),

		LeaderWeight:       s.LeaderWeight,
		LeaderWeightLeftMs: s.LeaderWeightLeftMs,
		Drained:            s.Drained,
	}
}

func processOf(p *pdpb.ProcessUsage) *Process {
	if p == nil {
		return nil
	}
	return &Process{p.Version, p.UptimeMs, math.Round(p.CpuCores*100) / 100, p.ResidentBytes, p.MemoryBytes}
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

// weightOf returns a store's share of the replicas. A weight that follows from the disk is rounded to three decimals,
// unless it would keep fewer than three digits.
func weightOf(s *pdpb.StoreStatus) float64 {
	switch {
	case s.GetStore() != nil && s.Store.Weight != nil:
		return *s.Store.Weight
	case s.Weight != nil && *s.Weight < 0.1:
		return *s.Weight
	case s.Weight != nil:
		return math.Round(*s.Weight*1000) / 1000
	}
	return 1
}

// StateText returns the lower-case name of a store's state, for display.
func StateText(s metapb.StoreState) string {
	return strings.ToLower(strings.TrimPrefix(s.String(), "STORE_STATE_"))
}
