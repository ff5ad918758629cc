package access

import (
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
)

// ErrRevokedCertificate is the error for a tenant's certificate that no enabled user lists.
var ErrRevokedCertificate = errors.New("is revoked, or its user is disabled or removed: see miructl user ls")

// TenantCertificateName returns a new common name for the certificate of an etcd's user. No user's name has a "+", so the
// certificate works only while a user lists it. It can thus be revoked, and does not work for a later user of the same name.
func TenantCertificateName(user string) string {
	return fmt.Sprintf("%.55s+%s", user, strings.ToLower(rand.Text()[:8]))
}

func isTenantCertificateName(name string) bool { return strings.Contains(name, "+") }

// CheckTenantCertificate refuses a certificate with such a name that belongs to no user. Its client must not be served as
// anonymous, because it would then use another etcd. The certificate may be nil.
func (p *Policy) CheckTenantCertificate(cert *x509.Certificate) error {
	if cert == nil || !isTenantCertificateName(cert.Subject.CommonName) || p.Certificate(cert).User != "" {
		return nil
	}
	return fmt.Errorf("the certificate %.64q %w", cert.Subject.CommonName, ErrRevokedCertificate)
}
