package pd

import (
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/schedule"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// voidCancelled is the metric label for a split that was abandoned because an administrator cancelled it.
const voidCancelled = "cancelled"

type splitMetrics struct {
	begun, void *prometheus.CounterVec
	ended       prometheus.Counter
	seconds     prometheus.Histogram

	running, remaining, notices *prometheus.Desc
}

func newSplitMetrics() *splitMetrics {
	m := &splitMetrics{
		begun: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "miruvor_pd_splits_begun_total", Help: "Attempts to split a shard, by an admin or by the scheduler split.",
		}, []string{"by"}),
		void: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "miruvor_pd_splits_void_total",
			Help: "Splits given up, by reason: cancelled, store_gone, copy_lost, disk, members, stalled, failover, recovery, diverged, other.",
		}, []string{"reason"}),
		ended: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "miruvor_pd_splits_total", Help: "Shards that were replaced by two children.",
		}),
		seconds: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "miruvor_pd_split_seconds", Help: "Time from the begin of a split until its children serve.",
			Buckets: prometheus.ExponentialBuckets(1, 2, 13),
		}),
		running:   prometheus.NewDesc("miruvor_pd_splits_running", "Splits that are neither done nor given up.", nil, nil),
		remaining: prometheus.NewDesc("miruvor_pd_split_remaining_bytes", "Bytes that running splits have yet to copy, on the slowest store of each.", nil, nil),
		notices: prometheus.NewDesc("miruvor_pd_split_notices",
			"1 while cluster health has a note of this kind about shards that should split and do not.", []string{"kind"}, nil),
	}
	// Create the counters at 0. Otherwise Prometheus would show no increase for the first event.
	m.begun.WithLabelValues("admin")
	m.begun.WithLabelValues(schedule.SplitScheduler)
	for _, reason := range append(cluster.VoidKinds(), voidCancelled) {
		m.void.WithLabelValues(reason)
	}
	return m
}

// count updates the metrics for a split that has just entered a new state.
func (m *splitMetrics) count(split *metapb.Split, now time.Time) {
	switch split.State {
	case metapb.SplitState_SPLIT_STATE_BUILDING:
		m.begun.WithLabelValues(split.By).Inc()
	case metapb.SplitState_SPLIT_STATE_ENDED:
		m.ended.Inc()
		m.seconds.Observe(max(0, now.Sub(time.UnixMilli(split.BeganMs)).Seconds()))
	case metapb.SplitState_SPLIT_STATE_VOID:
		reason := cluster.VoidKind(split)
		if split.CancelReason == cancelled {
			reason = voidCancelled
		}
		m.void.WithLabelValues(reason).Inc()
	default: // the other states have no counter
	}
}

// collectGauges exports the gauges of the cluster's splits. Only the leading driver knows their values.
func (m *splitMetrics) collectGauges(ch chan<- prometheus.Metric, t *term, status *pdpb.ClusterStatusResponse) {
	var running int
	var remaining uint64
	t.withView(func(v *cluster.View) { running, remaining = v.SplitBacklog(time.Now()) })
	ch <- gauge(m.running, running)
	ch <- gauge(m.remaining, int(remaining))
	for _, kind := range pdpb.SplitNotices() {
		shown := 0
		if slices.ContainsFunc(status.Notices, func(n *pdpb.Finding) bool { return n.Kind == kind }) {
			shown = 1
		}
		ch <- gauge(m.notices, shown, kind)
	}
}
