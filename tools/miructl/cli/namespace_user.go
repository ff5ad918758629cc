package cli

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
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
		dir, err := filepath.Abs(string(u.ca)) // The printed flags must work in any directory.
		u.ca = authority.Dir(dir)
		if err := cmp.Or(err, e.checkIssuer(n, u.ca)); err != nil {
			return err
		}
	}
	if !n.Etcd || !u.wanted() {
		return nil
	}
	return e.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		status, err := pd.ClusterStatus(ctx)
		if err != nil {
			return e.Explain(err)
		}
		u.etcdServers = etcdServers(n.Name, status.Routers, e.TLS.Enabled())
		switch {
		case u.ca == "":
			return nil
		case u.etcdServers == "":
			return exit.Refusal(errors.New("no router serves etcd's API: first start routers with --etcd-addr"))
		}
		return checkRolesRequired(status.Processes)
	})
}

func checkRolesRequired(processes []*pdpb.ProcessStatus) error {
	for _, p := range processes {
		if p.Report != nil && !p.Report.RequiresRole {
			return exit.Refusal(fmt.Errorf("the %s would take a tenant's certificate for that of a process, which reaches all data: "+
				"first set --tls-require-role (docs/operations/certificates.md)", p.Report.Name))
		}
	}
	return nil
}

// showExistingTenant answers a repeated --with-cert with the flags of the tenant's newest certificate in that directory. It
// issues none, because a name that is taken may be another tenant's.
func (e *env) showExistingTenant(cmd *cobra.Command, name string, u firstUser) (exists bool, _ error) {
	var policy *pdpb.AccessPolicy
	if err := e.TryAccessChange(cmd.Context(), func(p *pdpb.AccessPolicy) error { policy = p; return nil }); err != nil {
		return false, err
	}
	n, user := access.Find(policy.Namespaces, name), access.Find(policy.Users, name)
	if !n.GetEtcd() || n.Removing {
		return false, nil
	}
	remedy := ""
	if user == nil {
		remedy = fmt.Sprintf("\n  miructl user add %[1]s --namespace %[1]s --role %s --no-password", name, access.RoleReadWrite)
	} else if user.Namespace != name || user.Disabled {
		return false, nil
	}
	for _, certificate := range slices.Backward(user.GetCertificates()) {
		files := u.ca.Files(certificate)
		if _, err := os.Stat(files.Cert); err == nil {
			return true, e.showChanged(cmd, changedView{
				Result:         fmt.Sprintf("namespace %s exists already, and its user has the certificate %s", name, certificate),
				APIServerFlags: apiServerFlags(u.etcdServers, files),
			}, nil)
		}
	}
	fresh := access.TenantCertificateName(name)
	return true, exit.Negative(fmt.Errorf("namespace %q exists already, and %s has no valid certificate of it. To add one, run these, and this command again:"+
		"%s\n  miructl certs issue client %s --dir %s\n  miructl user set %s --certificate-names %s",
		name, u.ca, remedy, fresh, proc.Quote(string(u.ca)), name, proc.Quote(strings.Join(append(user.GetCertificates(), fresh), ","))))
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
	if err := e.addNamespace(cmd, n, u, result); err != nil || n.Quota == nil {
		return err
	}
	cmd.PrintErrf("It may store %s, with its history. To change that: miructl quota set --namespace %s --storage SIZE\n",
		bytesText(n.Quota.StorageBytes), n.Name)
	return nil
}

func (e *env) addNamespace(cmd *cobra.Command, n *pdpb.Namespace, u firstUser, result string) error {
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
	return nil
}

func (e *env) createWithCertificate(cmd *cobra.Command, n *pdpb.Namespace, u firstUser, result string) error {
	name := access.TenantCertificateName(n.Name)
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
