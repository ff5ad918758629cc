// Package tlsconfig turns certificate files into gRPC transport credentials.
//
// All processes of a cluster trust one authority. Without files a connection
// is not encrypted; that is the default, for all processes listen on the
// loopback interface by default.
package tlsconfig

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// Files names PEM files. All empty means no encryption.
type Files struct {
	Cert string // this process's certificate, with its chain
	Key  string // the key of Cert
	CA   string // the authority that others' certificates must come from
}

// Enabled reports whether connections are encrypted.
func (f Files) Enabled() bool { return f != Files{} }

// Server returns what a gRPC server needs.
func (f Files) Server() (credentials.TransportCredentials, error) {
	config, err := f.ServerConfig()
	switch {
	case err != nil:
		return nil, err
	case config == nil:
		return insecure.NewCredentials(), nil
	}
	return credentials.NewTLS(config), nil
}

// ServerConfig returns what any server needs, from Cert and Key: nil if nothing
// is to be encrypted. With CA it also asks every client for a certificate of
// that authority.
func (f Files) ServerConfig() (*tls.Config, error) {
	if !f.Enabled() {
		return nil, nil
	}
	if f.Cert == "" {
		return nil, errors.New("tls: a server needs a certificate: set --tls-cert and --tls-key")
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if err := f.addCertificate(config); err != nil {
		return nil, err
	}
	if f.CA != "" {
		pool, err := f.authority()
		if err != nil {
			return nil, err
		}
		config.ClientCAs, config.ClientAuth = pool, tls.RequireAndVerifyClientCert
	}
	return config, nil
}

// Client returns what a client needs. Without CA it trusts the authorities of
// the system; with Cert and Key it shows its certificate to servers that ask.
func (f Files) Client() (credentials.TransportCredentials, error) {
	if !f.Enabled() {
		return insecure.NewCredentials(), nil
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if err := f.addCertificate(config); err != nil {
		return nil, err
	}
	if f.CA != "" {
		pool, err := f.authority()
		if err != nil {
			return nil, err
		}
		config.RootCAs = pool
	}
	return credentials.NewTLS(config), nil
}

func (f Files) addCertificate(config *tls.Config) error {
	if f.Cert == "" && f.Key == "" {
		return nil
	}
	if f.Cert == "" || f.Key == "" {
		return errors.New("tls: --tls-cert and --tls-key go together: set both or neither")
	}
	pair, err := f.keyPair()
	if err != nil {
		return fmt.Errorf("tls: load certificate %s with key %s: %w", f.Cert, f.Key, err)
	}
	config.Certificates = []tls.Certificate{pair}
	return nil
}

func (f Files) keyPair() (tls.Certificate, error) {
	cert, err := readPEM(f.Cert)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := readPEM(f.Key)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

func (f Files) authority() (*x509.CertPool, error) {
	pem, err := readPEM(f.CA)
	if err != nil {
		return nil, fmt.Errorf("tls: read the authority of --tls-ca: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("tls: %s (--tls-ca) holds no PEM certificate", f.CA)
	}
	return pool, nil
}

// readPEM refuses a file with a block that encoding/pem would silently skip. It
// does not repair the text, because etcd reads the same files by itself.
func readPEM(path string) ([]byte, error) {
	text, err := os.ReadFile(path)
	if bytes.Contains(text, []byte("\ufeff-----BEGIN")) || bytes.Contains(text, []byte("-\x00B\x00E\x00G\x00I\x00N")) {
		return nil, fmt.Errorf("%s has a byte order mark or is UTF-16: save it as ASCII, or as UTF-8 without the mark", path)
	}
	return text, err
}
