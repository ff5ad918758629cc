package e2e

import (
	"os"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/tlstest"
)

// The test follows docs/operations/placement-driver.md: first with an old directory of the driver, then
// with none, a lost store, and no process that remembers anything.
func TestEndToEndPlacementDriversAreRecoveredFromTheStores(t *testing.T) {
	c, asNode := planProtectedStores(t, tlstest.NewAuthority(t), 3)
	c.begin()
	const asAnn = " --user ann --password-file @ann"
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	// asOwner leaves out the profile, whose password would take precedence over the certificate.
	asOwner := func(line string, code int, text string) {
		t.Helper()
		must(os.WriteFile(c.dir+"/no-profile", nil, 0o600))
		t.Setenv("MIRUVOR_PROFILE", c.dir+"/no-profile")
		c.expect(line+asNode, code, text)
		t.Setenv("MIRUVOR_PROFILE", c.dir+"/profile")
	}
	asOwner("pd recover --commit", 6, "which has stores")

	c.pd.kill()
	must(os.CopyFS(c.dir+"/old", os.DirFS(c.pd.dataDir)))
	c.pd.start()
	c.awaitHealthy()
	c.run("kv put fruit apple", "namespace create shop", "kv put {__ns:shop__}k v", "config set limit.operators 7")
	c.expect("shard split 1 --yes", 0, "")
	c.save("ann", "user add ann --role admin --generate-password")

	c.pd.kill()
	must(os.RemoveAll(c.pd.dataDir))
	must(os.Rename(c.dir+"/old", c.pd.dataDir))
	c.pd.start()
	c.expect("cluster status", 0, "older records than the stores")
	c.expect("pd recover --commit", 3, "node certificate")
	asOwner("pd recover --commit", 0, "Recovered.")
	c.expect("kv get fruit"+asAnn, 0, "apple")
	c.awaitHealthy()
	c.expect("shard split 2 --yes --wait", 0, "105") // it needs a fence above the old ones, and takes new IDs

	c.pd.kill()
	c.run("backup create @backup --allow-incomplete --timeout 3s")
	killAll(c.all()...)
	must(os.RemoveAll(c.pd.dataDir))
	c.pd.replaceFlag("--admin-password-file", "")
	for _, p := range []*process{c.pd, c.router, c.stores[0], c.stores[1]} {
		p.start()
	}
	c.expect("pd recover --dead 3", 3, "node certificate")
	asOwner("pd recover --commit", 6, "add --dead 3")
	asOwner("pd recover --dead 3", 0, "authentication is on: 2 users, 1 namespace")
	t.Setenv("MIRUVOR_PROFILE", c.dir+"/no-profile")
	if got := miructl(t, "ban stores 3\n", c.pd.addr, c.words("pd recover --dead 3 --commit"+asNode)...); got.code != 0 {
		t.Fatalf("%+v", got)
	}
	c.pd.kill()
	c.pd.start()
	asOwner("pd recover --dead 3 --commit", 0, "already been recovered")
	c.expect("kv get fruit"+asAnn, 0, "apple")
	c.expect("kv get fruit --user ann --password-file @admin", 3, "")
	c.expect("config get limit.operators", 0, "7")
	c.expect("namespace rm shop --yes", 0, "removed namespace shop")
	c.expect("backup restore @backup --merge --allow-incomplete", 0, "applied: namespace shop") // only its key names it
}
