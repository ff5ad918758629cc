package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
)

// etcdTenantCluster has TLS, authentication and etcd's API.
type etcdTenantCluster struct {
	*tlsCluster
	// password is the file with the administrator's.
	password string
}

func startEtcdTenantCluster(t *testing.T, stores, shards int) etcdTenantCluster {
	c := &tlsCluster{cluster: planCluster(t, stores, shards), ca: tlstest.NewAuthority(t)}
	c.drivers, c.node = []*process{c.pd}, c.issueNode("node", authority.Days(365))
	profile, password := filepath.Join(t.TempDir(), "profile.yaml"), filepath.Join(t.TempDir(), "password")
	c.must(errors.Join(os.WriteFile(profile, []byte("tls_ca: "+c.node.CA), 0o600), os.WriteFile(password, []byte("secret"), 0o600)))
	t.Setenv("MIRUVOR_PROFILE", profile)
	c.pd.spec.Args = append(c.pd.spec.Args, "--admin-password-file="+password)
	c.router.spec.Args = append(c.router.spec.Args, "--etcd-addr="+planner(t).NewAddr())
	for _, p := range c.daemons() {
		p.spec.Args = append(p.spec.Args, "--tls-ca="+c.node.CA, "--tls-cert="+c.node.Cert, "--tls-key="+c.node.Key,
			"--tls-require-role", "--tls-client-auth=optional")
		p.start()
	}
	eventually(t, time.Minute, "the router", c.router.ready)
	eventually(t, time.Minute, "namespaces", func() error {
		if got := miructl(t, "", c.router.addr, "namespace", "create", "first", "--password-file", password); got.code != 0 {
			return errors.New(got.err)
		}
		return nil
	})
	return etcdTenantCluster{c, password}
}

func (c etcdTenantCluster) admin(line string) string {
	return c.ctl(append(strings.Fields(line), "--password-file", c.password)...)
}

// etcdFlags maps the names of the flags for an API server, without "--etcd-", to their values.
func etcdFlags(printed string) map[string]string {
	flags := map[string]string{}
	for flag := range strings.FieldsSeq(printed) {
		name, value, _ := strings.Cut(strings.TrimPrefix(flag, "--etcd-"), "=")
		flags[name] = value
	}
	return flags
}

func TestEndToEndEtcdTenantsLogInWithWhatTheirCreationPrints(t *testing.T) {
	skipIfShort(t)
	c := startEtcdTenantCluster(t, 1, 1)
	admin, password := c.admin, c.password
	create := "namespace create k8s --etcd --with-cert " + string(c.ca.Dir)
	printed := admin(create)
	if again := admin(create); again != printed {
		t.Errorf("the first run prints %q, and the second %q", printed, again)
	}
	flags := etcdFlags(printed)
	connect := func(files tlsconfig.Files, user, password string) *clientv3.Client {
		client, err := clientv3.New(clientv3.Config{
			Endpoints: strings.Split(flags["servers"], ","), TLS: c.config(files), Username: user, Password: password, Logger: zap.NewNop(),
		})
		c.must(err)
		t.Cleanup(func() { client.Close() })
		return client
	}
	k8s := connect(tlsconfig.Files{CA: flags["cafile"], Cert: flags["certfile"], Key: flags["keyfile"]}, "", "")
	patroni := connect(c.ca.Anonymous(), "patroni", strings.TrimSpace(admin("namespace create patroni --etcd --with-user")))
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	for _, tenant := range []*clientv3.Client{k8s, patroni} {
		if put, err := tenant.Put(ctx, "k", "v", clientv3.WithPrevKV()); err != nil || put.PrevKv != nil || put.Header.Revision != 2 {
			t.Fatalf("a tenant's first put gets %v, %v", put, err)
		}
	}

	events := k8s.Watch(ctx, "k", clientv3.WithCreatedNotify())
	<-events
	admin("user set k8s --certificate-names=")
	if r := <-events; !strings.Contains(fmt.Sprint(r.Err()), "is revoked") {
		t.Errorf("the watch of a revoked certificate gets %+v: %v", r, r.Err())
	}
	got := miructl(t, "", c.router.addr, append(strings.Fields(create), "--password-file", password)...)
	if got.code != 6 || !strings.Contains(got.err, "certs issue client k8s+") {
		t.Errorf("a run after the revocation gives %+v", got)
	}
}
