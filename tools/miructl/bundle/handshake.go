package bundle

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"time"
)

const handshakeTimeout = 5 * time.Second

// Handshake is what a server shows of the certificate files that it has loaded.
type Handshake struct {
	Cert *x509.Certificate
	// Authorities are the subjects of the CAs whose certificates it accepts.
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
	} else if h.Cert == nil || h.Authorities == nil { // otherwise the server only missed a client certificate
		return h, err
	}
	return h, nil
}

func (h Handshake) trusts(ca *x509.Certificate) bool {
	return slices.ContainsFunc(h.Authorities, func(subject []byte) bool { return bytes.Equal(subject, ca.RawSubject) })
}
