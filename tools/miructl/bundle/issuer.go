package bundle

import (
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
)

// issuer supplies the TLS certificates for the machines and for the backup service. It reuses an existing certificate
// that is still good, unless "renew" is set.
type issuer struct {
	dir      Dir
	validity authority.Validity
	renew    bool
	// signer is the certificate of the new CA. It is set only during a CA rotation.
	signer *x509.Certificate
}

func (i issuer) node(host string, others []string) (KeyPair, error) {
	template, err := authority.Node(append([]string{host}, others...)...)
	if err != nil {
		return KeyPair{}, err
	}
	return i.issue("node-"+fileName(host), template)
}

func (i issuer) backupClient() (KeyPair, error) {
	template, err := authority.Client("admin")
	if err != nil {
		return KeyPair{}, err
	}
	return i.issue("backup-client", template)
}

func (i issuer) issue(name string, template *x509.Certificate) (KeyPair, error) {
	ca := authority.Dir(i.dir)
	files := tlsconfig.Files{CA: ca.CA(), Cert: i.dir.path(name + ".pem"), Key: i.dir.path(name + ".key")}
	if i.renew || !isGood(files, template) || i.isOfFormerCA(files) {
		if _, err := ca.Issue(name, template, i.validity); err != nil {
			return KeyPair{}, err
		}
	}
	cert, certErr := os.ReadFile(files.Cert)
	key, keyErr := os.ReadFile(files.Key)
	return KeyPair{Cert: string(cert), Key: string(key)}, errors.Join(certErr, keyErr)
}

func isGood(files tlsconfig.Files, template *x509.Certificate) bool {
	report, err := files.Check(tlsconfig.Use{}, time.Now())
	return err == nil && len(report.Issues) == 0 &&
		slices.Equal(report.Cert.DNSNames, template.DNSNames) && fmt.Sprint(report.Cert.IPAddresses) == fmt.Sprint(template.IPAddresses)
}

func (i issuer) isOfFormerCA(files tlsconfig.Files) bool {
	report, err := files.Check(tlsconfig.Use{}, time.Now())
	return err == nil && i.signer != nil && report.Cert.CheckSignatureFrom(i.signer) != nil
}
