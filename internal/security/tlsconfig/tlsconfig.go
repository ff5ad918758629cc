// Package tlsconfig turns certificate files into TLS settings. reload.go updates the settings when the files change,
// check.go checks the certificates, and peer.go identifies peers.
//
// Without files a connection is not encrypted. That is the default, because all processes listen on the loopback
// interface by default.
//
//	to change                              edit
//	TLS versions, client authentication    tlsconfig.go
//	how often the files are read again     watch.go, reload.go
//	when a certificate is about to expire  check.go (expiresSoon)
//	the flags; the metric of expiry        internal/process/daemon/tls.go; internal/process/telemetry/certificates.go
//	how certificates are issued            internal/security/authority
package tlsconfig

import (
	"context"
	"crypto/tls"
	"errors"
	"net"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	experimental "google.golang.org/grpc/experimental/credentials"
)

// Files holds the paths of a process's PEM files, and says which peers are accepted. If no path is set, connections
// are not encrypted.
type Files struct {
	Cert string // this process's certificate, with its chain
	Key  string // the file with the private key for Cert
	CA   string // the CAs that must have issued the certificates of peers

	// RequireRole keeps the holder of a user's certificate from posing as a process of the cluster. If it is true,
	// such a process must present a certificate with the common name NodeName. This is checked on incoming
	// connections to internal ports, and on outgoing connections.
	RequireRole bool
	// ClientCertOptional lets clients connect without a certificate. It does not apply to the ports that only the
	// cluster's own processes use.
	ClientCertOptional bool

	shared *reloader // holds the loaded contents of the files; nil unless this value came from Open
}

// Enabled reports whether connections are encrypted.
func (f Files) Enabled() bool { return f.Cert != "" || f.Key != "" || f.CA != "" }

// Server returns the gRPC credentials of a port that clients use.
func (f Files) Server() (credentials.TransportCredentials, error) {
	return serverCredentials(f.ServerConfig())
}

// InternalServer returns the gRPC credentials of a port that only the cluster's processes use.
func (f Files) InternalServer() (credentials.TransportCredentials, error) {
	return serverCredentials(f.serverConfig(&tls.Config{ClientAuth: tls.RequireAndVerifyClientCert, VerifyConnection: f.verifyRole}))
}

func serverCredentials(config *tls.Config, err error) (credentials.TransportCredentials, error) {
	switch {
	case err != nil:
		return nil, err
	case config == nil:
		return insecure.NewCredentials(), nil
	}
	// gRPC's usual credentials refuse a client that offers no protocol, as tunnels and some load balancers do.
	return experimental.NewTLSWithALPNDisabled(config), nil
}

// ServerConfig returns the TLS settings for a port that serves clients, with the given ALPN protocols. It returns nil
// if TLS is off.
func (f Files) ServerConfig(protocols ...string) (*tls.Config, error) {
	base := &tls.Config{ClientAuth: tls.RequireAndVerifyClientCert, NextProtos: protocols}
	if f.ClientCertOptional {
		base.ClientAuth = tls.VerifyClientCertIfGiven
	}
	return f.serverConfig(base)
}

var errNoCertificate = errors.New("tls: a server needs a certificate: set --tls-cert and --tls-key")

// serverConfig returns a TLS config that, at each handshake, combines the base config with the current contents of
// the files.
func (f Files) serverConfig(base *tls.Config) (*tls.Config, error) {
	switch {
	case !f.Enabled():
		return nil, nil
	case f.Cert == "":
		return nil, errNoCertificate
	case f.CA == "":
		base.ClientAuth = tls.NoClientCert
	}
	base.MinVersion = tls.VersionTLS12
	r, err := f.reloader()
	if err != nil {
		return nil, err
	}
	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		config, c := base.Clone(), r.latest()
		config.Certificates, config.ClientCAs = []tls.Certificate{c.pair}, c.roots
		return config, nil
	}}, nil
}

// Client returns the gRPC credentials of a client. If f.CA is empty, the client trusts the system's CAs. If f.Cert
// and f.Key are set, the client shows its certificate to servers that ask.
func (f Files) Client() (credentials.TransportCredentials, error) {
	if !f.Enabled() {
		return insecure.NewCredentials(), nil
	}
	r, err := f.reloader()
	if err != nil {
		return nil, err
	}
	return clientCredentials{credentials.NewTLS(nil), r, f.verifyRole}, nil
}

// ClientConfig returns the TLS settings for a short-lived Redis or HTTP client. It reads the files only once, and
// returns nil if TLS is off.
func (f Files) ClientConfig() (*tls.Config, error) {
	if !f.Enabled() {
		return nil, nil
	}
	c, err := f.load()
	if err != nil {
		return nil, err
	}
	return c.clientConfig(f.verifyRole), nil
}

// clientCredentials builds a new tls.Config for each connection, so that a changed CA file takes effect. A single
// tls.Config would not do, because it has no callback for reloading RootCAs.
type clientCredentials struct {
	credentials.TransportCredentials

	files  *reloader
	verify func(tls.ConnectionState) error
}

func (c clientCredentials) Clone() credentials.TransportCredentials { return c }

func (c clientCredentials) ClientHandshake(ctx context.Context, server string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return credentials.NewTLS(c.files.latest().clientConfig(c.verify)).ClientHandshake(ctx, server, raw)
}

func (c *contents) clientConfig(verify func(tls.ConnectionState) error) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12, RootCAs: c.roots, VerifyConnection: verify,
		// Use this callback so that the client always sends its certificate. With tls.Config.Certificates, Go would
		// withhold a certificate whose CA the server does not trust. The client would then be anonymous instead of
		// getting an error.
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &c.pair, nil },
	}
}
