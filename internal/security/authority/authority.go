// Package authority implements a certificate authority (CA) whose state is kept in a directory. The file ca.pem lists
// all trusted CAs, and ca.key holds the private key of the CA that signs new certificates.
package authority

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
)

// Dir is a directory that holds a certificate authority (CA) and the certificates that it issues.
type Dir string

// Validity is the time in which a certificate is valid.
type Validity struct{ From, Until time.Time }

// Days returns a validity that ends in n days. It begins an hour ago, to allow for peers whose clocks are behind.
func Days(n int) Validity {
	now := time.Now()
	return Validity{now.Add(-time.Hour), now.AddDate(0, 0, n)}
}

// CA returns the path of the file that lists the trusted CAs.
func (d Dir) CA() string { return d.path("ca.pem") }

// Key returns the path of the signing key.
func (d Dir) Key() string { return d.path("ca.key") }

func (d Dir) oldKey() string { return d.path("ca.key.old") }

func (d Dir) path(name string) string { return filepath.Join(string(d), name) }

// Init creates the directory's first CA. It fails if the CA's files already exist.
func (d Dir) Init(v Validity) error {
	for _, path := range []string{d.CA(), d.Key()} {
		if _, err := os.Lstat(path); err == nil {
			return fmt.Errorf("%s exists: choose another --dir, or add a new authority with --rotate", path)
		}
	}
	if err := durable.MkdirAll(string(d), 0o755); err != nil {
		return err
	}
	return d.create(v, nil)
}

// Rotate creates a new CA that signs from now on. The former CAs stay trusted. Rotate does not need their keys.
func (d Dir) Rotate(v Validity) error {
	trusted, err := d.prepareRotation()
	if err != nil {
		return err
	}
	return d.create(v, trusted)
}

// RotateTo makes d sign new certificates with the CA of another directory, by copying that CA's certificate and key.
// The former CAs of d stay trusted.
func (d Dir) RotateTo(other Dir) error {
	signer, err := other.Signer()
	if err != nil {
		return err
	}
	key, err := os.ReadFile(other.Key())
	if err != nil {
		return err
	}
	trusted, err := d.prepareRotation()
	if err != nil {
		return err
	}
	return d.save(signer, key, slices.DeleteFunc(trusted, signer.Equal))
}

// prepareRotation runs before the signing CA is replaced by a new one. It backs up the current private key as
// ca.key.old, and returns the trusted CAs.
func (d Dir) prepareRotation() ([]*x509.Certificate, error) {
	trusted, err := d.trusted()
	if err != nil {
		return nil, err
	}
	key, err := os.ReadFile(d.Key())
	if errors.Is(err, fs.ErrNotExist) {
		return trusted, nil
	}
	if err != nil {
		return nil, err
	}
	return trusted, durable.WriteFile(d.oldKey(), key, 0o600)
}

// Signer returns the certificate of the CA that signs new certificates.
func (d Dir) Signer() (*x509.Certificate, error) {
	signer, err := d.signer()
	if err != nil {
		return nil, err
	}
	return signer.Leaf, nil
}

// DropOld stops trusting all CAs except the CA that signs new certificates.
func (d Dir) DropOld() error {
	signer, err := d.signer()
	if err != nil {
		return err
	}
	if err := durable.WriteFile(d.CA(), Encode(signer.Leaf), 0o644); err != nil {
		return err
	}
	if err := os.Remove(d.oldKey()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (d Dir) create(v Validity, former []*x509.Certificate) error {
	cert, key, err := sign(&x509.Certificate{
		// Some clients look up a CA by its name alone, so each CA gets a unique name.
		Subject:   pkix.Name{CommonName: "Miruvor CA " + rand.Text()[:8]},
		NotBefore: v.From, NotAfter: v.Until,
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}, nil)
	if err != nil {
		return err
	}
	return d.save(cert, key, former)
}

func (d Dir) save(cert *x509.Certificate, key []byte, former []*x509.Certificate) error {
	// Write the CA certificates before the private key. After a crash between the two writes, the old key still
	// works, because the new CA file still includes the old certificate.
	if err := durable.WriteFile(d.CA(), append(Encode(cert), Encode(former...)...), 0o644); err != nil {
		return err
	}
	return durable.WriteFile(d.Key(), key, 0o600)
}

func (d Dir) trusted() ([]*x509.Certificate, error) {
	text, err := tlsconfig.ReadPEM(d.CA())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s does not exist: create an authority with miructl certs init, or correct --dir", d.CA())
	}
	all := tlsconfig.Certificates(text)
	if err == nil && len(all) == 0 {
		err = fmt.Errorf("%s holds no PEM certificate", d.CA())
	}
	return all, err
}

// signer returns the private key in ca.key, together with the certificate in ca.pem that matches it.
func (d Dir) signer() (*tls.Certificate, error) {
	trusted, err := d.trusted()
	if err != nil {
		return nil, err
	}
	key, err := tlsconfig.ReadPEM(d.Key())
	if err != nil {
		return nil, fmt.Errorf("read the authority's key: %w", err)
	}
	for _, cert := range trusted {
		if pair, err := tls.X509KeyPair(Encode(cert), key); err == nil && cert.IsCA {
			return &pair, nil
		}
	}
	return nil, fmt.Errorf("%s is not the unencrypted key of an authority in %s: "+
		"restore it, or add a new authority with miructl certs init --rotate", d.Key(), d.CA())
}
