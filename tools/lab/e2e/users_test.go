package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/tlstest"
)

// console runs miructl lines, in which @ stands for a directory.
type console struct {
	*cluster
	dir string
}

func (c console) words(line string) []string {
	return strings.Fields(strings.ReplaceAll(line, "@", c.dir+"/"))
}

// expect repeats a line until it has the exit code and prints the text, because a change takes a
// moment to reach the router.
func (c console) expect(line string, code int, text string) {
	c.t.Helper()
	eventually(c.t, 30*time.Second, "miructl "+line, func() error {
		if got := miructl(c.t, "", c.pd.addr, c.words(line)...); got.code != code || !strings.Contains(got.out+got.err, text) {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
}

func (c console) run(lines ...string) {
	c.t.Helper()
	for _, line := range lines {
		c.ctl(c.words(line)...)
	}
}

// save writes the output of a line to a file, and returns it.
func (c console) save(file, line string) string {
	c.t.Helper()
	out := c.ctl(c.words(line)...)
	os.WriteFile(filepath.Join(c.dir, file), []byte(out), 0o600)
	return strings.TrimSpace(out)
}

// protectedConsole starts a cluster with TLS and users, and gives miructl the profile of admin.
// asNode holds the flags for a node certificate.
func protectedConsole(t *testing.T) (_ console, ca, asNode string) {
	authority := tlstest.NewAuthority(t)
	c, asNode := planProtected(t, authority)
	c.begin()
	return c, authority.CA(), asNode
}

// planProtected is protectedConsole without the start.
func planProtected(t *testing.T, authority tlstest.Authority) (_ console, asNode string) {
	return planProtectedStores(t, authority, 1)
}

func planProtectedStores(t *testing.T, authority tlstest.Authority, stores int) (_ console, asNode string) {
	c := console{planCluster(t, stores, 2, fewReplicas), t.TempDir()}
	return c, c.protect(authority)
}

// protect gives a planned cluster TLS and users, and returns the flags of a node certificate.
func (c console) protect(authority tlstest.Authority, otherDrivers ...*process) (asNode string) {
	t, node := c.t, authority.Node(c.t)
	asNode = fmt.Sprintf(" --tls-ca=%s --tls-cert=%s --tls-key=%s", node.CA, node.Cert, node.Key)
	for _, p := range append(c.all(), otherDrivers...) {
		p.spec.Args = append(p.spec.Args, c.words("--tls-require-role --tls-client-auth=optional --log-level=debug"+asNode)...)
	}
	for _, d := range append([]*process{c.pd}, otherDrivers...) {
		d.spec.Args = append(d.spec.Args, c.words("--admin-password-file=@admin")...)
	}
	os.WriteFile(c.dir+"/profile", fmt.Appendf(nil, "tls_ca: %s\npassword_file: %s/admin\n", node.CA, c.dir), 0o600)
	t.Setenv("MIRUVOR_PROFILE", c.dir+"/profile")
	return asNode
}

func TestEndToEndAProtectedClusterIsAdministeredWithMiructl(t *testing.T) {
	c, ca, asNode := protectedConsole(t)
	if got := c.ctl("cluster", "health"); strings.Contains(got, "warning") {
		t.Errorf("health says %s", got)
	}

	const asAnn, asToken = " --user ann --password-file @ann", " --token-file @token"
	c.run("role add shop", "role grant shop read,write shop/", "kv put other 1")
	secrets := []string{c.save("ann", "user add ann --role shop --generate-password"), c.save("token", "token create ann ci")}
	c.expect("kv put shop/1 apple"+asToken, 0, "")
	c.expect("kv get other"+asAnn, 3, "ann")
	c.expect("backup create @partial"+asAnn, 3, "no backup was made")
	c.expect("user grant ann admin"+asAnn, 3, "needs the role admin")
	c.expect("user passwd --generate-password"+asToken, 3, "the current one")
	c.expect("user remove admin", 3, "no administrator")
	c.expect("role remove shop", 6, "in use")
	c.expect("role grant shop read", 2, "--all")

	c.run("quota set ann --bytes 1MiB", "quota set ann --watches 77", "quota set ann --keys 900")
	c.save("users", "auth export")
	c.run("role revoke shop write shop/", "quota set ann --bytes 0")
	c.expect("kv put shop/1 apple"+asAnn, 3, "write")
	c.expect("auth import @users", 0, `change role shop: grants=[read,write on keys "shop/"*]`)
	c.run("token revoke ann ci")
	c.expect("kv put shop/1 apple"+asAnn, 0, "")
	c.expect("quota ls", 0, "1.0 MiB")
	c.expect("quota ls", 0, "77")
	c.expect("kv get shop/1"+asToken, 3, "authentication failed")
	secrets = append(secrets, c.save("ann", "user passwd --generate-password"+asAnn))

	c.run("user grant ann readwrite")
	c.expect("user revoke ann shop", 0, "user ann still has read,write on all keys")
	c.expect("backup create @backup"+asAnn, 0, "2 keys")
	c.run("kv del other", "kv del shop/1", "backup restore @backup"+asAnn)
	for target, addr := range map[string]string{"miruvor": c.router.addr, "miruvor-unary": c.router.addr, "redis": c.router.redis, "miruvor-http": c.router.http} {
		line := fmt.Sprintf("run --target %s --endpoints %s --tls-ca %s --password-file @admin --keys 100 --warmup 0s --duration 100ms --verify", target, addr, ca)
		if out, err := exec.Command(built(t, "miruload"), c.words(line)...).CombinedOutput(); err != nil {
			t.Errorf("miruload %s: %v\n%s", line, err, out)
		}
	}

	first, _ := os.ReadFile(c.dir + "/admin")
	os.Remove(c.dir + "/admin")
	c.pd.kill()
	c.pd.start()
	c.expect("auth status"+asAnn, 0, "user: ann")
	c.expect("auth reset-admin --generate-password", 3, "needs a node certificate")
	secrets = append(secrets, strings.TrimSpace(string(first)), c.save("admin", "auth reset-admin --generate-password"+asNode))
	c.expect("kv get shop/1", 0, "apple")

	for _, p := range c.all() {
		log, _ := os.ReadFile(p.spec.Log)
		metrics, _ := get("http://" + p.metrics + "/metrics")
		for _, secret := range secrets {
			if strings.Contains(string(log)+metrics.body, secret) {
				t.Errorf("the log or the metrics of %s show a secret", p.spec.Name)
			}
		}
	}
}

func TestEndToEndAnOpenClusterWarnsAndIsProtectedWhileItRuns(t *testing.T) {
	t.Parallel()
	c := console{startCluster(t, 1, 2), t.TempDir()}
	c.expect("cluster health", 0, "healthy\nnothing to do\nwarning: the cluster is open")
	c.save("admin", "user add admin --role admin --generate-password")
	c.expect("auth enable", 2, "lock you out")
	c.run("user add default --no-password --role readonly", "user set default --anonymous", "kv put k v", "auth enable --password-file @admin")
	c.expect("kv put k v", 3, "default")
	c.expect("cluster health", 0, "act as the user default")
	c.run("user set default --disabled --password-file @admin")
	c.expect("kv get k", 3, "--password-file")
	c.save("admin", "auth reset-admin --generate-password")
	c.run("auth disable --yes --password-file @admin")
	c.expect("kv put k v", 0, "")
}
