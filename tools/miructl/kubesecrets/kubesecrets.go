// Package kubesecrets creates the Helm chart's secrets from inside Kubernetes.
//
// The chart's templates can generate these secrets too, but under some deployment tools they cannot see which secrets
// already exist. This package finds that out from the Kubernetes API server, and keeps no state of its own. It never
// replaces a password or a CA.
//
// The templates and this package use the same format, so an installation can switch between them.
package kubesecrets

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
)

const (
	authorityDays = 3650
	typeTLS       = "kubernetes.io/tls"
)

// keep is the set of annotations that protect a secret from Helm and Argo CD. Those tools could otherwise delete the
// secret, because it is not in the rendered chart.
var keep = map[string]string{
	"helm.sh/resource-policy":            "keep",
	"argocd.argoproj.io/sync-options":    "Prune=false,Delete=false",
	"argocd.argoproj.io/compare-options": "IgnoreExtraneous",
}

// Secrets is a helper that creates missing Kubernetes secrets. Its exported methods return a status line for each
// secret, such as "created NAME".
type Secrets struct {
	API    *API
	Labels map[string]string // the labels that newly created secrets get
}

// EnsurePassword creates a secret with a random password, unless a secret of that name exists.
func (s Secrets) EnsurePassword(ctx context.Context, name string) ([]string, error) {
	found, err := s.API.get(ctx, name)
	switch {
	case err != nil:
		return nil, err
	case found == nil:
		return []string{"created " + name}, s.create(ctx, name, "", map[string][]byte{"password": []byte(rand.Text())})
	case len(found.Data["password"]) == 0:
		return nil, fmt.Errorf("the secret %s has no key password: restore it, or delete the secret if the cluster is new", name)
	}
	return []string{"kept " + name}, s.update(ctx, found, nil)
}

// Certificate describes the certificate of the pods.
type Certificate struct {
	// Secret is the name of the Kubernetes secret that holds the certificate. AuthoritySecret is the name of a
	// separate secret, which holds the CA and is not mounted by any pod.
	Secret, AuthoritySecret string
	Template                *x509.Certificate
	Days                    int
}

// EnsureCertificate creates the CA and the pods' certificate if they are missing. It renews an existing certificate
// in two cases:
//   - The certificate's DNS names or IP addresses differ from those in c.Template.
//   - Half of the certificate's lifetime has passed.
func (s Secrets) EnsureCertificate(ctx context.Context, c Certificate, now time.Time) ([]string, error) {
	node, err := s.API.get(ctx, c.Secret)
	if err != nil {
		return nil, err
	}
	ca, outcome, err := s.ensureAuthority(ctx, c, node != nil)
	if err != nil {
		return nil, err
	}
	if node != nil && !due(node.Data["tls.crt"], c.Template, now) {
		return []string{outcome, "kept " + c.Secret}, s.update(ctx, node, nil)
	}
	if node != nil && !bytes.Contains(node.Data["ca.crt"], bytes.TrimSpace(ca["tls.crt"])) {
		return nil, fmt.Errorf("the secret %s does not trust the authority in %s, so a renewal would lock clients out: restore the right one",
			c.Secret, c.AuthoritySecret)
	}
	data, err := issue(ca, c)
	if err != nil {
		return nil, fmt.Errorf("issue a certificate with the secret %s: %w", c.AuthoritySecret, err)
	}
	if node != nil {
		return []string{outcome, "renewed " + c.Secret}, s.update(ctx, node, data)
	}
	data["ca.crt"] = ca["tls.crt"]
	return []string{outcome, "created " + c.Secret}, s.create(ctx, c.Secret, typeTLS, data)
}

// ensureAuthority returns the CA. It creates a missing CA only if no certificate is in use yet. Otherwise a missing
// CA is an error, because existing clients would not trust a new one.
//
// A new CA is saved before it signs anything. So an interrupted run never leaves a certificate without its CA.
func (s Secrets) ensureAuthority(ctx context.Context, c Certificate, inUse bool) (data map[string][]byte, outcome string, err error) {
	found, err := s.API.get(ctx, c.AuthoritySecret)
	switch {
	case err != nil:
		return nil, "", err
	case found != nil:
		return found.Data, "kept " + c.AuthoritySecret, s.update(ctx, found, nil)
	case inUse:
		return nil, "", fmt.Errorf("the secret %s is missing, and a new authority would lock clients out: "+
			"restore it, or set tls.existingSecret=%s", c.AuthoritySecret, c.Secret)
	}
	data, err = inTempDir(func(dir authority.Dir) (cert, key string, err error) {
		return dir.CA(), dir.Key(), dir.Init(authority.Days(authorityDays))
	})
	if err != nil {
		return nil, "", err
	}
	return data, "created " + c.AuthoritySecret, s.create(ctx, c.AuthoritySecret, typeTLS, data)
}

func due(certificate []byte, template *x509.Certificate, now time.Time) bool {
	chain := tlsconfig.Certificates(certificate)
	if len(chain) == 0 {
		return true
	}
	cert := chain[0]
	halfLife := cert.NotBefore.Add(cert.NotAfter.Sub(cert.NotBefore) / 2)
	return now.After(halfLife) || !slices.Equal(hostsOf(cert), hostsOf(template))
}

func hostsOf(cert *x509.Certificate) []string {
	hosts := slices.Clone(cert.DNSNames)
	for _, ip := range cert.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

func issue(ca map[string][]byte, c Certificate) (map[string][]byte, error) {
	return inTempDir(func(dir authority.Dir) (cert, key string, err error) {
		if err := errors.Join(os.WriteFile(dir.CA(), ca["tls.crt"], 0o600), os.WriteFile(dir.Key(), ca["tls.key"], 0o600)); err != nil {
			return "", "", err
		}
		files, err := dir.Issue("node", c.Template, authority.Days(c.Days))
		return files.Cert, files.Key, err
	})
}

// inTempDir runs the callback, which must create a certificate file and a key file in the given temporary directory.
// inTempDir returns the contents of both files as the data of a Kubernetes TLS Secret.
func inTempDir(write func(authority.Dir) (cert, key string, err error)) (map[string][]byte, error) {
	dir, err := os.MkdirTemp("", "authority")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	certFile, keyFile, err := write(authority.Dir(dir))
	if err != nil {
		return nil, err
	}
	cert, certErr := os.ReadFile(certFile)
	key, keyErr := os.ReadFile(keyFile)
	return map[string][]byte{"tls.crt": cert, "tls.key": key}, errors.Join(certErr, keyErr)
}

func (s Secrets) create(ctx context.Context, name, kind string, data map[string][]byte) error {
	return s.API.create(ctx, &secret{Metadata: metadata{Name: name, Labels: s.Labels, Annotations: keep}, Type: kind, Data: data})
}

// update writes "data", which may be empty, into an existing Kubernetes Secret. A Secret from an older Helm chart may
// lack the annotations that keep Helm and Argo CD from deleting it, so update adds those too.
func (s Secrets) update(ctx context.Context, old *secret, data map[string][]byte) error {
	missing := maps.Clone(keep)
	maps.DeleteFunc(missing, func(key, value string) bool { return old.Metadata.Annotations[key] == value })
	if len(missing) == 0 && len(data) == 0 {
		return nil
	}
	return s.API.patch(ctx, &secret{Metadata: metadata{Name: old.Metadata.Name, ResourceVersion: old.Metadata.ResourceVersion, Annotations: missing}, Data: data})
}
