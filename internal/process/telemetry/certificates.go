package telemetry

import (
	"crypto/x509"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
)

var (
	certificateExpiry = prometheus.NewDesc("miruvor_tls_expiry_timestamp_seconds",
		"When the certificate in use, or its authority, expires; 0 if there is none.", []string{"of"}, nil)
	certificateIssues = prometheus.NewDesc("miruvor_tls_issues",
		"Issues with the certificate files, such as a near expiry or a failed reload.", nil, nil)
)

type certificates struct{ files tlsconfig.Files }

func (c certificates) Describe(to chan<- *prometheus.Desc) { prometheus.DescribeByCollect(c, to) }

func (c certificates) Collect(to chan<- prometheus.Metric) {
	report := c.files.Report()
	for of, cert := range map[string]*x509.Certificate{"certificate": report.Cert, "authority": report.Authority} {
		var at float64
		if cert != nil {
			at = float64(cert.NotAfter.Unix())
		}
		to <- prometheus.MustNewConstMetric(certificateExpiry, prometheus.GaugeValue, at, of)
	}
	to <- prometheus.MustNewConstMetric(certificateIssues, prometheus.GaugeValue, float64(len(report.Issues)))
}
