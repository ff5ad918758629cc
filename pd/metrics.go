package pd

import (
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// metrics is the placement driver's Prometheus collector. Every driver exports the counters, but only the leader
// exports the gauges that describe the cluster.
type metrics struct {
	server *Server

	terms, reports, formed, sealed, refused prometheus.Counter
	instructions, reformed, operations      *prometheus.CounterVec
	pass                                    prometheus.Histogram
	watchers                                prometheus.Gauge
	splits                                  *splitMetrics
	txns                                    txnMetrics
	backups                                 backupMetrics
	namespaces                              namespaceMetrics
	verify                                  verifyMetrics

	leader, stores, shards, routers, issues, actions, warnings, links, lost, kept, readOnly *prometheus.Desc
}

func newMetrics(s *Server) *metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: "miruvor_pd_" + name, Help: help})
	}
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("miruvor_pd_"+name, help, labels, nil)
	}
	m := &metrics{
		server:  s,
		terms:   counter("terms_total", "Terms of leadership won by this placement driver."),
		reports: counter("reports_total", "Reports received from stores."),
		formed:  counter("formed_shards_total", "Shards whose first generation was formed."),
		sealed:  counter("sealed_shards_total", "Attempts to end a generation of a shard that could elect no leader."),
		splits:  newSplitMetrics(),
		txns:    newTxnMetrics(),
		backups: newBackupMetrics(),
		refused: counter("access_refusals_total", "Calls refused for lack of credentials or rights."),
		reformed: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "miruvor_pd_reformed_shards_total",
			Help: "Shards recovered, by loss of acknowledged writes: none or possible.",
		}, []string{"loss"}),
		instructions: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "miruvor_pd_orders_total",
			Help: "Instructions sent to stores, including repeats.",
		}, []string{"step"}),
		operations: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "miruvor_pd_operators_total",
			Help: "Operations by scheduler and event: begun, done, timed out, cancelled, given up.",
		}, []string{"by", "outcome"}),
		pass: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "miruvor_pd_pass_seconds", Help: "Duration of a scheduling pass over all shards.",
			Buckets: prometheus.ExponentialBuckets(1e-5, 4, 9),
		}),
		watchers: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "miruvor_pd_route_watchers",
			Help: "Streams that watch the route table.",
		}),
		leader:   desc("leader", "1 if this placement driver leads."),
		stores:   desc("stores", "Stores by state.", "state"),
		shards:   desc("shards", "Shards: all, with_leader, fully_replicated.", "which"),
		routers:  desc("routers", "Attached routers."),
		lost:     desc("lost_routers", "Routers that fell silent without announcing a stop."),
		links:    desc("broken_links", "Broken links to running stores, from a store or a router.", "from"),
		kept:     desc("kept_copies", "Copies that stores keep for an administrator, because they may hold writes that the cluster lacks."),
		issues:   desc("findings", "Issues that cluster health reports."),
		readOnly: desc("read_only", "1 while the cluster is in the mode read-only; 0 in a standby."),
		warnings: desc("security_warnings", "Ways in which the cluster is open, as cluster health lists them; 0 with --insecure."),
		actions:  desc("findings_action_required", "Issues that require action or report an outage."),
	}
	m.namespaces = newNamespaceMetrics()
	m.verify = newVerifyMetrics()
	// Create both counters at 0. Otherwise Prometheus would show no increase for the first event.
	m.reformed.WithLabelValues("none")
	m.reformed.WithLabelValues("possible")
	return m
}

// Describe implements prometheus.Collector.
func (m *metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, c := range m.counted() {
		c.Describe(ch)
	}
	for _, d := range []*prometheus.Desc{m.leader, m.stores, m.shards, m.routers, m.issues, m.actions, m.warnings, m.links, m.lost, m.kept, m.readOnly} {
		ch <- d
	}
	ch <- m.splits.running
	ch <- m.splits.remaining
	ch <- m.splits.notices
	m.txns.describe(ch)
	m.backups.describe(ch)
	m.namespaces.describe(ch)
	m.verify.describe(ch)
}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(ch chan<- prometheus.Metric) {
	for _, c := range m.counted() {
		c.Collect(ch)
	}
	t := m.server.term.Load()
	if t == nil {
		ch <- gauge(m.leader, 0)
		return
	}
	status := m.server.clusterStatus(t.ctx, t)
	var stores []*pdpb.StoreStatus
	var storeLinks, routerLinks, lost, kept int
	t.withView(func(v *cluster.View) {
		now := time.Now()
		in := v.Inspect(now)
		stores, lost = v.StoreStatuses(now), health.CountLostRouters(in)
		storeLinks, routerLinks = health.CountBrokenLinks(in)
		kept = v.CountKeptCopies()
	})
	ch <- gauge(m.leader, 1)
	ch <- gauge(m.shards, int(status.ShardsTotal), "all")
	ch <- gauge(m.shards, int(status.ShardsWithLeader), "with_leader")
	ch <- gauge(m.shards, int(status.ShardsFullyReplicated), "fully_replicated")
	ch <- gauge(m.routers, len(status.Routers))
	ch <- gauge(m.lost, lost)
	ch <- gauge(m.kept, kept)
	ch <- gauge(m.links, storeLinks, "store")
	ch <- gauge(m.links, routerLinks, "router")
	ch <- gauge(m.issues, len(status.Findings))
	ch <- gauge(m.actions, actionRequired(status))
	ch <- gauge(m.warnings, len(status.Warnings))
	readOnly := 0
	if status.Mode == pdpb.ModeReadOnly {
		readOnly = 1
	}
	ch <- gauge(m.readOnly, readOnly)
	m.splits.collectGauges(ch, t, status)
	m.txns.collect(ch, t)
	m.backups.collect(ch, status.Backups)
	m.namespaces.collect(ch, t)
	m.verify.collect(ch, t)
	for state, n := range byState(stores) {
		ch <- gauge(m.stores, n, strings.ToLower(strings.TrimPrefix(state.String(), "STORE_STATE_")))
	}
}

func (m *metrics) counted() []prometheus.Collector {
	return []prometheus.Collector{
		m.terms, m.reports, m.formed, m.sealed, m.reformed, m.instructions, m.operations, m.pass, m.watchers, m.refused,
		m.splits.begun, m.splits.void, m.splits.ended, m.splits.seconds,
	}
}

func (m *metrics) countInstructions(instructions []*pdpb.Order) {
	for _, instr := range instructions {
		// Take the label from the step's type name: *pdpb.Order_RaiseFence gives "raisefence".
		_, step, _ := strings.Cut(fmt.Sprintf("%T", instr.Step), "_")
		m.instructions.WithLabelValues(strings.ToLower(step)).Inc()
	}
}

func gauge(d *prometheus.Desc, n int, labels ...string) prometheus.Metric {
	return prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(n), labels...)
}

func byState(stores []*pdpb.StoreStatus) map[metapb.StoreState]int {
	n := map[metapb.StoreState]int{
		metapb.StoreState_STORE_STATE_UP:           0,
		metapb.StoreState_STORE_STATE_DISCONNECTED: 0,
		metapb.StoreState_STORE_STATE_DOWN:         0,
	}
	for _, s := range stores {
		n[s.Store.State]++
	}
	return n
}
