package tlsconfig

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
)

// texts holds the raw contents of the TLS files. A field is empty if its file is not configured.
type texts struct{ cert, key, ca string }

// contents holds the parsed certificate, key and CA files. It is immutable.
type contents struct {
	texts
	pair  tls.Certificate
	chain []*x509.Certificate // the certificates in Files.Cert, the leaf first
	roots *x509.CertPool      // the trusted CAs; nil if Files.CA is not set
	// ancestry describes the CAs on which the certificate depends. It is zero if Files.Cert is not set.
	ancestry Ancestry
	// damaged is set if an unreadable certificate in Files.Cert or Files.CA was skipped, as happens with a partly
	// written file.
	damaged bool
}

func (f Files) read() (t texts, err error) {
	for _, file := range []struct {
		flag, path string
		to         *string
	}{{"--tls-cert", f.Cert, &t.cert}, {"--tls-key", f.Key, &t.key}, {"--tls-ca", f.CA, &t.ca}} {
		if file.path == "" {
			continue
		}
		text, err := ReadPEM(file.path)
		// Tolerate a wrong text encoding, such as a byte order mark, if at least one PEM block is readable. The
		// readable blocks may be all that is needed.
		if block, _ := pem.Decode(text); err != nil && (block == nil || !errors.Is(err, errEncoding)) {
			return t, fmt.Errorf("tls: read %s: %w", file.flag, err)
		}
		*file.to = string(text)
	}
	return t, nil
}

func (f Files) parse(t texts) (c *contents, err error) {
	c = &contents{texts: t, chain: Certificates([]byte(t.cert))}
	if f.Cert != "" && len(c.chain) == 0 {
		return nil, fmt.Errorf("tls: %s (--tls-cert) holds no PEM certificate", f.Cert)
	}
	if f.Key != "" {
		if c.pair, err = tls.X509KeyPair([]byte(t.cert), []byte(t.key)); err != nil {
			if strings.Contains(t.key, "ENCRYPTED") {
				err = errors.New("the key has a passphrase: remove it with openssl pkey")
			} else if strings.Contains(t.cert+t.key, "\ufeff") {
				err = fmt.Errorf("%w; a file %w", err, errEncoding)
			}
			return nil, fmt.Errorf("tls: load certificate %s with key %s: %w", f.Cert, f.Key, err)
		}
	}
	authorities := Certificates([]byte(t.ca))
	if f.CA != "" {
		if len(authorities) == 0 {
			return nil, fmt.Errorf("tls: %s (--tls-ca) holds no PEM certificate", f.CA)
		}
		c.roots = poolOf(authorities)
	}
	if len(c.chain) > 0 {
		c.ancestry = ancestryOf(c.chain, authorities)
	}
	c.damaged = strings.Count(t.cert+t.ca, "-----BEGIN CERTIFICATE-----") > len(c.chain)+len(authorities)
	return c, nil
}

func (f Files) load() (*contents, error) {
	t, err := f.read()
	if err != nil {
		return nil, err
	}
	return f.parse(t)
}

var errEncoding = errors.New("has a byte order mark or is UTF-16: save it as ASCII, or as UTF-8 without the mark")

// ReadPEM reads a PEM file. If the file has a byte order mark or is UTF-16, ReadPEM returns both its contents and an
// error. Package encoding/pem would silently skip blocks of such a file.
//
// ReadPEM does not convert the contents to plain UTF-8. That would only hide the problem, because etcd reads the same
// file directly.
func ReadPEM(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	text, err := io.ReadAll(io.LimitReader(file, maxFileBytes+1))
	switch {
	case len(text) > maxFileBytes:
		return nil, fmt.Errorf("%s is larger than %d MiB: name a PEM file", path, maxFileBytes>>20)
	case bytes.Contains(text, []byte("\ufeff-----BEGIN")), bytes.Contains(text, []byte("-\x00B\x00E\x00G\x00I\x00N")):
		return text, fmt.Errorf("%s %w", path, errEncoding)
	}
	return text, err
}

// Certificates returns the readable certificates of a PEM text.
func Certificates(text []byte) (all []*x509.Certificate) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil && block.Type == "CERTIFICATE" {
			all = append(all, cert)
		}
	}
	return all
}

func poolOf(certs []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, cert := range certs {
		pool.AddCert(cert)
	}
	return pool
}
