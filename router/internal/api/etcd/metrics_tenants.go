package etcd

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"

	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// tenantMeters has the metrics of each etcd that this router has served, until the etcd is removed. They have no label
// for the method and few buckets, so that a tenant has 14 series. The label is "name", because Kubernetes adds "namespace".
//
// The default namespace always has its series, so that a dashboard finds them before the first call.
type tenantMeters struct {
	server  *Server
	calls   *prometheus.CounterVec
	seconds *prometheus.HistogramVec
	// expiry and lifetime describe the metrics of certificates (metrics_certificates.go).
	expiry, lifetime *prometheus.Desc

	byName sync.Map // of *tenantMeter
	// mu is held to add or remove a tenant, and guards the certificates of all.
	mu sync.Mutex
}

type tenantMeter struct {
	served, failed prometheus.Counter
	seconds        prometheus.Observer
	certificates   map[string]*certificate // the newest of each name
}

func newTenantMeters(s *Server) *tenantMeters {
	const prefix = "miruvor_router_etcd_"
	m := &tenantMeters{
		server: s,
		calls: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: prefix + "tenant_calls_total",
			Help: "Calls, renewals and new watches of an etcd. The result is failed after an outage, an overload or a quota, and otherwise served.",
		}, []string{"name", "result"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: prefix + "tenant_call_seconds", Help: "Duration of an etcd's calls, renewals and new watches, apart from streams and waits for locks.",
			Buckets: []float64{0.0025, 0.01, 0.025, 0.1, 0.25, 0.5, 1, 2.5, 10},
		}, []string{"name"}),
		expiry: prometheus.NewDesc(prefix+"certificate_expiry_timestamp_seconds",
			"Expiry of a certificate of an etcd's clients: the oldest of that name with an open connection, or else the newest. 0 means none.",
			[]string{"name", "certificate", "connected"}, nil),
		lifetime: prometheus.NewDesc(prefix+"certificate_lifetime_seconds", "Time for which that certificate was issued.", []string{"name", "certificate"}, nil),
	}
	m.add(s.config.Namespace)
	return m
}

func (m *tenantMeters) of(name string) *tenantMeter {
	if t, ok := m.byName.Load(name); ok {
		return t.(*tenantMeter)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.dropRemoved() // also if nothing collects
	return m.add(name)
}

func (m *tenantMeters) add(name string) *tenantMeter {
	t, _ := m.byName.LoadOrStore(name, &tenantMeter{
		served: m.calls.WithLabelValues(name, "served"), failed: m.calls.WithLabelValues(name, "failed"),
		seconds: m.seconds.WithLabelValues(name), certificates: map[string]*certificate{},
	})
	return t.(*tenantMeter)
}

func (m *tenantMeters) dropRemoved() {
	policy := m.server.config.Guard.Policy()
	if policy == nil {
		return
	}
	for key := range m.byName.Range {
		if name := key.(string); name != m.server.config.Namespace && !policy.Namespace(name).GetEtcd() {
			m.byName.Delete(name)
			m.calls.DeleteLabelValues(name, "served")
			m.calls.DeleteLabelValues(name, "failed")
			m.seconds.DeleteLabelValues(name)
		}
	}
}

// count records the end of a call, unless its caller has no etcd. A call that waits for clients takes as long as they
// like, so neither its duration nor its deadline says anything about the cluster.
func (m *tenantMeters) count(caller *guard.Caller, began time.Time, waits bool, code codes.Code) {
	namespace, ok := caller.Namespace()
	if !ok || !namespace.Etcd {
		return
	}
	t := m.of(namespace.Name)
	if isFailure(code) && (!waits || code != codes.DeadlineExceeded) {
		t.failed.Inc()
	} else {
		t.served.Inc()
	}
	if !waits {
		t.seconds.Observe(time.Since(began).Seconds())
	}
}

// isFailure is false for the codes that answer a client's own request, such as a compacted revision or a missing permission.
func isFailure(code codes.Code) bool {
	return code == codes.Unavailable || code == codes.DeadlineExceeded || code == codes.ResourceExhausted ||
		code == codes.DataLoss || code == codes.Internal || code == codes.Unknown
}

// Describe implements prometheus.Collector.
func (m *tenantMeters) Describe(to chan<- *prometheus.Desc) {
	m.calls.Describe(to)
	m.seconds.Describe(to)
	to <- m.expiry
	to <- m.lifetime
}

// Collect implements prometheus.Collector.
func (m *tenantMeters) Collect(to chan<- prometheus.Metric) {
	m.mu.Lock()
	m.dropRemoved()
	certificates := m.describeCertificates()
	m.mu.Unlock()
	for _, metric := range certificates {
		to <- metric
	}
	m.calls.Collect(to)
	m.seconds.Collect(to)
}
