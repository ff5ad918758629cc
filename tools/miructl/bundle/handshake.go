package bundle

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"maps"
	"slices"
	"time"
)

const handshakeTimeout = 5 * time.Second

// Handshake is what a TLS handshake reveals about a server: its certificate, and the CAs that it trusts.
type Handshake struct {
	Cert *x509.Certificate
	// Authorities are the subjects of the CAs from which the server accepts client certificates.
	Authorities [][]byte
}

// Probe makes a TLS handshake with a server, and sends it no data.
func Probe(ctx context.Context, addr string) (h Handshake, err error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	dialer := tls.Dialer{Config: &tls.Config{
		NextProtos:         []string{"h2", "http/1.1"},
		InsecureSkipVerify: true, // the caller judges the certificate
		VerifyConnection: func(state tls.ConnectionState) error {
			h.Cert = state.PeerCertificates[0]
			return nil
		},
		GetClientCertificate: func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			h.Authorities = request.AcceptableCAs
			return &tls.Certificate{}, nil
		},
	}}
	conn, err := dialer.DialContext(ctx, "tcp", addr)
	if err == nil {
		conn.Close()
	} else if h.Cert == nil || h.Authorities == nil { // Fail only if h is incomplete. A server may reject this client for having no certificate.
		return h, err
	}
	return h, nil
}

func (h Handshake) subjects() []string {
	return slices.Sorted(slices.Values(each(h.Authorities, func(subject []byte) string { return string(subject) })))
}

// subjectsOf returns the sorted subject names of the given CA certificates, as a server that trusts them would list
// them in a TLS handshake. A name can appear twice, because a CA may keep its name when it gets a new key.
func subjectsOf(authorities []*x509.Certificate) []string {
	subjects := map[string]string{}
	for _, ca := range authorities {
		subjects[string(ca.Raw)] = string(ca.RawSubject)
	}
	return slices.Sorted(maps.Values(subjects))
}
