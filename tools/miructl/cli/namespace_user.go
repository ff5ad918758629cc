package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/internal/proc"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

const (
	// certificateDays is the default lifetime of an issued certificate.
	certificateDays = 365
	// tenantRouters bounds the routers that one API server is given, because it opens hundreds of connections to each.
	tenantRouters = 3
)

// firstUser describes the user that `namespace create` adds. The zero value adds none.
type firstUser struct {
	withToken bool
	// ca, if set, issues a certificate to the user.
	ca authority.Dir
	// etcdServers has the URLs for the clients of an etcd. It is set by [env.prepareUser].
	etcdServers string
}

func (u *firstUser) wanted() bool { return u.withToken || u.ca != "" }

// prepareUser refuses a certificate that could not be used, before anything is changed.
func (e *env) prepareUser(ctx context.Context, n *pdpb.Namespace, u *firstUser) error {
	if u.ca != "" {
		if err := e.checkIssuer(n, u.ca); err != nil {
			return err
		}
	}
	if !n.Etcd || !u.wanted() {
		return nil
	}
	err := e.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		status, err := pd.ClusterStatus(ctx)
		if err != nil {
			return e.Explain(err)
		}
		u.etcdServers = etcdServers(n.Name, status.Routers, e.TLS.Enabled())
		return nil
	})
	if err == nil && u.ca != "" && u.etcdServers == "" {
		return exit.Refusal(errors.New("no router serves etcd's API: first start routers with --etcd-addr"))
	}
	return err
}

func (e *env) checkIssuer(n *pdpb.Namespace, ca authority.Dir) error {
	switch {
	case !n.Etcd:
		return exit.Misuse(errors.New("--with-cert is for an etcd: add --etcd, or use --with-user and miructl certs issue client"))
	case !e.TLS.Enabled():
		return exit.Misuse(errors.New("--with-cert needs a cluster with TLS: give --tls-ca, or use --with-user"))
	}
	signer, err := ca.Signer()
	if err != nil || e.TLS.CA == "" {
		return err
	}
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	for pool, path := range map[*x509.CertPool]string{options.Intermediates: ca.CA(), options.Roots: e.TLS.CA} {
		text, err := tlsconfig.ReadPEM(path)
		if err != nil {
			return err
		}
		pool.AppendCertsFromPEM(text)
	}
	if _, err := signer.Verify(options); err != nil {
		return exit.Misuse(fmt.Errorf("%s is not the cluster's CA (%w): give the cluster's directory to --with-cert. "+
			"Never add a tenant's CA to --tls-ca, because it could then issue the certificate of any user or store", ca.CA(), err))
	}
	return nil
}

// etcdServers chooses routers by the namespace's name, so that tenants spread over all of them.
func etcdServers(namespace string, routers []*pdpb.RouterReport, secured bool) string {
	var addrs []string
	for _, r := range routers {
		if r.EtcdAddr != "" && !slices.Contains(addrs, r.EtcdAddr) {
			addrs = append(addrs, r.EtcdAddr)
		}
	}
	if remote := slices.DeleteFunc(slices.Clone(addrs), onLoopback); len(remote) > 0 {
		addrs = remote
	}
	rank := func(addr string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(namespace+" "+addr))) }
	slices.SortFunc(addrs, func(a, b string) int { return cmp.Compare(rank(a), rank(b)) })
	addrs = addrs[:min(len(addrs), tenantRouters)]
	slices.Sort(addrs)
	scheme := "http://"
	if secured {
		scheme = "https://"
	}
	for i := range addrs {
		addrs[i] = scheme + addrs[i]
	}
	return strings.Join(addrs, ",")
}

func (e *env) createNamespace(cmd *cobra.Command, n *pdpb.Namespace, u firstUser, result string) error {
	view, add := changedView{Result: result}, admin.AddNamespace(n)
	switch {
	case u.ca != "":
		return e.createWithCertificate(cmd, n, u, result)
	case u.withToken:
		token, secret := access.NewToken("first")
		view, add = changedView{Result: result + ", and user " + n.Name + " with a token", Secret: token}, admin.AddNamespaceWithUser(n, secret)
	}
	if err := e.prepareEtcd(cmd.Context(), n, add); err != nil {
		return err
	}
	if err := e.editWithSecret(cmd, view, add); err != nil || u.etcdServers == "" {
		return err
	}
	cmd.PrintErrf("etcd's clients connect to %s as user %s, with the token as their password.\n", u.etcdServers, n.Name)
	if e.TLS.Enabled() {
		flags := apiServerFlags(u.etcdServers, tlsconfig.Files{CA: "ca.pem", Cert: n.Name + ".pem", Key: n.Name + ".key"})
		cmd.PrintErrf("A Kubernetes API server needs a certificate from the cluster's CA instead (miructl certs issue client %s), and these flags:\n  %s\n",
			n.Name, shellWords(flags))
	}
	return nil
}

// createWithCertificate gives the certificate a name of its own, and not the user's. So it can be revoked, and does not
// work for a later tenant of the same name. No user's name has a "+".
func (e *env) createWithCertificate(cmd *cobra.Command, n *pdpb.Namespace, u firstUser, result string) error {
	name := fmt.Sprintf("%.55s+%s", n.Name, strings.ToLower(rand.Text()[:8]))
	add := admin.AddNamespaceWithCertificate(n, name)
	if err := e.prepareEtcd(cmd.Context(), n, add); err != nil {
		return err
	}
	template, err := authority.Client(name)
	if err != nil {
		return err
	}
	files, err := u.ca.Issue(name, template, authority.Days(certificateDays))
	if err != nil {
		return err
	}
	view := changedView{
		Result:         fmt.Sprintf("%s, and user %s with the certificate %s", result, n.Name, name),
		APIServerFlags: apiServerFlags(u.etcdServers, files),
	}
	switch err := e.editWithSecret(cmd, view, add); {
	case err == nil:
		cmd.PrintErrf("Renew it within %d days: miructl certs issue client %s --dir %s\n", certificateDays, name, proc.Quote(string(u.ca)))
		return nil
	case exit.IsUncertain(err):
		return err
	default:
		return errors.Join(err, os.Remove(files.Cert), os.Remove(files.Key))
	}
}

func apiServerFlags(servers string, files tlsconfig.Files) []string {
	return []string{"--etcd-servers=" + servers, "--etcd-cafile=" + files.CA, "--etcd-certfile=" + files.Cert, "--etcd-keyfile=" + files.Key}
}

func shellWords(words []string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = proc.Quote(word)
	}
	return strings.Join(quoted, " ")
}
