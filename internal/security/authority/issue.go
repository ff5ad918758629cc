package authority

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
)

var hostName = regexp.MustCompile(`^(\*\.)?([\w-]+\.)*[\w-]*[A-Za-z][\w-]*$`)

// Node returns the certificate template for the daemons at the given hosts. The certificate also covers the loopback
// addresses, for tools on the same machine.
func Node(hosts ...string) (*x509.Certificate, error) {
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: tlsconfig.NodeName},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	hosts = slices.Concat(hosts, []string{"localhost", "127.0.0.1", "::1"})
	for i, host := range hosts {
		switch ip := net.ParseIP(strings.Trim(host, "[]")); {
		case slices.Contains(hosts[:i], host):
		case ip != nil && !ip.IsUnspecified():
			template.IPAddresses = append(template.IPAddresses, ip)
		case hostName.MatchString(host):
			template.DNSNames = append(template.DNSNames, host)
		default:
			return nil, fmt.Errorf("host %q: give a DNS name or IP address that peers connect to, without a port", host)
		}
	}
	return template, nil
}

// Client returns the certificate template for a user.
func Client(user string) (*x509.Certificate, error) {
	switch {
	case user == tlsconfig.NodeName:
		return nil, fmt.Errorf("%s is the name of the cluster's own processes: choose another user", user)
	case user == "" || len(user) > 64 || strings.ContainsFunc(user, unicode.IsControl):
		return nil, fmt.Errorf("user %q: give 1 to 64 bytes without control characters", user)
	}
	return &x509.Certificate{Subject: pkix.Name{CommonName: user}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}, nil
}

// Files returns the paths of the certificate that is issued under a name.
func (d Dir) Files(name string) tlsconfig.Files {
	return tlsconfig.Files{CA: d.CA(), Cert: d.path(name + ".pem"), Key: d.path(name + ".key")}
}

// Issue writes a certificate and a new key to the files <name>.pem and <name>.key. It replaces an existing
// certificate only if the common name is the same. The certificate expires no later than its CA.
func (d Dir) Issue(name string, template *x509.Certificate, v Validity) (tlsconfig.Files, error) {
	files := d.Files(name)
	if name == "" || strings.EqualFold(name, "ca") || strings.ContainsAny(name, `/\`) {
		return files, fmt.Errorf("%q cannot name the files: choose a --name other than ca, without a slash", name)
	}
	if text, err := os.ReadFile(files.Cert); err == nil {
		if old := tlsconfig.Certificates(text); len(old) == 0 || old[0].Subject.CommonName != template.Subject.CommonName {
			return files, fmt.Errorf("%s exists and is no certificate of %s: remove it, or choose another --name", files.Cert, template.Subject.CommonName)
		}
	}
	signer, err := d.signer()
	if err != nil {
		return files, err
	}
	trusted, err := d.trusted()
	if err != nil {
		return files, err
	}
	chain := chainOf(signer.Leaf, trusted)
	if end := slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter; end.Before(time.Now()) {
		return files, fmt.Errorf("the authority expired on %s: add a new one with miructl certs init --rotate", end.Format(time.DateOnly))
	} else if end.Before(v.Until) {
		v.Until = end
	}
	leaf := *template
	leaf.NotBefore, leaf.NotAfter = v.From, v.Until
	leaf.KeyUsage, leaf.BasicConstraintsValid = x509.KeyUsageDigitalSignature, true
	cert, key, err := sign(&leaf, signer)
	if err != nil {
		return files, err
	}
	if err := durable.WriteFile(files.Key, key, 0o600); err != nil {
		return files, err
	}
	// Append the intermediate CAs, so that a peer that knows only the root CA can verify the certificate.
	return files, durable.WriteFile(files.Cert, append(Encode(cert), Encode(slices.DeleteFunc(chain, isRoot)...)...), 0o644)
}

// chainOf returns a certificate followed by its chain of issuers. The chain ends at the root, or when the next issuer
// is not among the given CAs.
func chainOf(cert *x509.Certificate, authorities []*x509.Certificate) []*x509.Certificate {
	chain := []*x509.Certificate{cert}
	for !isRoot(cert) {
		i := slices.IndexFunc(authorities, func(ca *x509.Certificate) bool {
			return !slices.ContainsFunc(chain, ca.Equal) && cert.CheckSignatureFrom(ca) == nil
		})
		if i < 0 {
			break
		}
		cert = authorities[i]
		chain = append(chain, cert)
	}
	return chain
}

func isRoot(ca *x509.Certificate) bool { return bytes.Equal(ca.RawIssuer, ca.RawSubject) }

// sign makes a key and its certificate, which is self-signed if signer is nil.
func sign(template *x509.Certificate, signer *tls.Certificate) (cert *x509.Certificate, keyPEM []byte, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	if signer == nil {
		signer = &tls.Certificate{Leaf: template, PrivateKey: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, signer.Leaf, key.Public(), signer.PrivateKey)
	if err != nil {
		return nil, nil, err
	}
	if cert, err = x509.ParseCertificate(der); err != nil {
		return nil, nil, err
	}
	der, err = x509.MarshalPKCS8PrivateKey(key)
	return cert, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}

// Encode returns certificates as PEM text.
func Encode(certs ...*x509.Certificate) (text []byte) {
	for _, cert := range certs {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})...)
	}
	return text
}
