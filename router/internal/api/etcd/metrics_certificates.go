package etcd

import (
	"crypto/x509"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
)

const (
	// maxCertificates bounds the names of certificates that a tenant's metrics have. Those that expire first stay.
	maxCertificates = 16
	// certificateMemory is how long a certificate counts after its last connection. It spans the pause of a weekly job.
	certificateMemory = 8 * 24 * time.Hour
)

// certificate is one that a client of an etcd has presented. The cluster stores only the names of certificates, so only
// connections show their expiry.
type certificate struct {
	*x509.Certificate

	tenant, name string
	// user is the one that it belonged to then, or empty. It has been revoked if that changes.
	user string
	used time.Time
}

// noteCertificate is called once for each connection to an etcd.
func (m *tenantMeters) noteCertificate(tenant string, from *peer.Peer) {
	info, _ := from.AuthInfo.(credentials.TLSInfo)
	if len(info.State.VerifiedChains) == 0 {
		return
	}
	leaf := info.State.PeerCertificates[0]
	c := &certificate{Certificate: leaf, tenant: tenant, name: nameOf(leaf), user: m.userOf(leaf), used: time.Now()}
	if conn, ok := m.server.conns.Load(from.Addr); ok {
		conn.(*clientConn).certificate.Store(c)
	}
	t := m.of(tenant)
	m.mu.Lock()
	defer m.mu.Unlock()
	t.remember(c, c.used)
}

func nameOf(c *x509.Certificate) string {
	names := slices.Concat([]string{c.Subject.CommonName}, c.DNSNames, c.EmailAddresses)
	for _, uri := range c.URIs {
		names = append(names, uri.String())
	}
	for _, name := range names {
		if name != "" {
			return strings.ToValidUTF8(name, "?")
		}
	}
	return "unnamed"
}

func (m *tenantMeters) userOf(c *x509.Certificate) string {
	if policy := m.server.config.Guard.Policy(); policy != nil {
		return policy.Certificate(c).User
	}
	return ""
}

func (t *tenantMeter) remember(c *certificate, now time.Time) {
	if known := t.certificates[c.name]; known == nil || c.NotAfter.After(known.NotAfter) {
		t.certificates[c.name] = c
	}
	t.certificates[c.name].used = now
	if len(t.certificates) > maxCertificates {
		last := slices.MaxFunc(slices.Collect(maps.Values(t.certificates)), func(a, b *certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		delete(t.certificates, last.name)
	}
}

// describeCertificates prefers a certificate with an open connection to a renewed one of the same name, because its client
// may be one that the renewal has missed.
func (m *tenantMeters) describeCertificates() (all []prometheus.Metric) {
	now, oldestConnected := time.Now(), map[[2]string]*certificate{}
	for _, conn := range m.server.conns.Range {
		if c := conn.(*clientConn).certificate.Load(); c != nil {
			if key := [2]string{c.tenant, c.name}; oldestConnected[key] == nil || c.NotAfter.Before(oldestConnected[key].NotAfter) {
				oldestConnected[key] = c
			}
		}
	}
	for key, c := range oldestConnected {
		if t, ok := m.byName.Load(key[0]); ok {
			t.(*tenantMeter).remember(c, now)
		}
	}
	add := func(tenant, name string, connected bool, expiry int64, lifetime time.Duration) {
		all = append(all, prometheus.MustNewConstMetric(m.expiry, prometheus.GaugeValue, float64(expiry), tenant, name, strconv.FormatBool(connected)),
			prometheus.MustNewConstMetric(m.lifetime, prometheus.GaugeValue, lifetime.Seconds(), tenant, name))
	}
	for tenant, t := range m.byName.Range {
		known := t.(*tenantMeter).certificates
		maps.DeleteFunc(known, func(_ string, c *certificate) bool {
			return now.Sub(c.used) > certificateMemory || m.userOf(c.Certificate) != c.user
		})
		for name, c := range known {
			oldest, connected := oldestConnected[[2]string{c.tenant, name}]
			if connected {
				c = oldest
			}
			add(c.tenant, name, connected, c.NotAfter.Unix(), c.NotAfter.Sub(c.NotBefore))
		}
		if len(known) == 0 && tenant == m.server.config.Namespace {
			add(m.server.config.Namespace, "", false, 0, 0)
		}
	}
	return all
}
