package pd

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// namespaceMetrics describes the Prometheus gauges about namespaces. None has a label called "namespace", because
// that would clash with the label that Kubernetes adds.
type namespaceMetrics struct {
	count, keys, bytes, reads, writes, work, maxBytes, eviction *prometheus.Desc
	// These are for etcds.
	revision, floor, leases, watches, jumps, trimLag *prometheus.Desc
}

func newNamespaceMetrics() namespaceMetrics {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc("miruvor_pd_namespace_"+name, help, []string{"name"}, nil)
	}
	return namespaceMetrics{
		count:    prometheus.NewDesc("miruvor_pd_namespaces", "Namespaces, with those that are being removed.", nil, nil),
		keys:     desc("keys", "Keys of a namespace at its last count."),
		bytes:    desc("storage_bytes", "Size of one copy of a namespace's keys and values at its last count, before compression."),
		reads:    desc("reads_per_second", "Estimated reads of a namespace's keys in the last 10 to 20 seconds."),
		writes:   desc("writes_per_second", "Estimated writes of a namespace's keys in the last 10 to 20 seconds."),
		work:     desc("request_units_per_second", "Work that a namespace has caused in the last 10 to 20 seconds. A small get or put is one unit."),
		maxBytes: desc("storage_quota_bytes", "Quota of storage of a namespace that has one."),
		eviction: prometheus.NewDesc("miruvor_pd_namespace_eviction_info", "Always 1; the labels name a namespace and its eviction policy.",
			[]string{"name", "policy"}, nil),

		revision: desc("etcd_revision", "Revision of an etcd at its last count."),
		floor:    desc("etcd_compacted_revision", "Revision of an etcd's latest compaction, or 0."),
		leases:   desc("etcd_leases", "Leases of an etcd at its last count."),
		watches:  desc("etcd_watches", "Open watches of an etcd on all routers."),
		jumps: desc("etcd_jumps", "Jumps of an etcd's revision after restores, recoveries and restarts of all replicas. "+
			"A restore begins with the number in its backup."),
		trimLag: desc("etcd_trim_lag_seconds", "Time for which an etcd has been written while old history awaited its removal. Up to 120 is normal."),
	}
}

func (m namespaceMetrics) describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		m.count, m.keys, m.bytes, m.reads, m.writes, m.work, m.maxBytes, m.eviction, m.revision, m.floor, m.leases, m.watches, m.jumps, m.trimLag,
	} {
		ch <- d
	}
}

func (m namespaceMetrics) collect(ch chan<- prometheus.Metric, t *term) {
	var all []*pdpb.NamespaceStatus
	t.withView(func(v *cluster.View) { all = v.Namespaces(time.Now()) })
	ch <- gauge(m.count, len(all))
	for _, n := range all {
		export := func(d *prometheus.Desc, value float64) {
			ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, n.Namespace.Name)
		}
		export(m.reads, n.Usage.ReadsPerSecond)
		export(m.writes, n.Usage.WritesPerSecond)
		export(m.work, n.Usage.RequestUnitsPerSecond)
		if n.Usage.Counted {
			export(m.keys, float64(n.Usage.Keys))
			export(m.bytes, float64(n.Usage.StorageBytes))
		}
		ch <- prometheus.MustNewConstMetric(m.eviction, prometheus.GaugeValue, 1, n.Namespace.Name, access.EvictionName(n.Namespace.Quota.GetEviction()))
		if limit := n.Namespace.Quota.GetStorageBytes(); limit > 0 {
			export(m.maxBytes, float64(limit))
		}
		if n.Namespace.Etcd {
			export(m.watches, float64(n.Usage.EtcdWatches))
		}
		if state := n.Usage.Etcd; state != nil && !state.HeadLost {
			export(m.revision, float64(state.Revision))
			export(m.floor, float64(max(0, state.CompactedRevision)))
			export(m.leases, float64(state.Leases))
			export(m.jumps, float64(state.Jumps))
			export(m.trimLag, float64(state.TrimLagMs)/1000)
		}
	}
}
