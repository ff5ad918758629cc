package etcd

import (
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
)

// tls returns the TLS settings of the client and peer ports. etcd reads the certificate and key at each
// handshake, and the CAs only when it starts.
func (c Config) tls() transport.TLSInfo {
	info := transport.TLSInfo{CertFile: c.TLS.Cert, KeyFile: c.TLS.Key, TrustedCAFile: c.TLS.CA, ClientCertAuth: c.TLS.CA != ""}
	if c.TLS.RequireRole {
		// Accept only node certificates. This replaces etcd's check that a peer's certificate matches its source
		// address, because that check fails behind NAT.
		info.AllowedCNs, info.SkipClientSANVerify = []string{tlsconfig.NodeName}, true
	}
	return info
}

// secureClient gives an etcd client TLS credentials that are reloaded when the certificate files change. As in etcd,
// TLS is off if the first endpoint begins with http://.
func secureClient(conf *clientv3.Config, files tlsconfig.Files) error {
	if !files.Enabled() || (len(conf.Endpoints) > 0 && strings.HasPrefix(conf.Endpoints[0], "http://")) {
		return nil
	}
	creds, err := files.Client()
	conf.DialOptions = append(conf.DialOptions, grpc.WithTransportCredentials(creds))
	return err
}
