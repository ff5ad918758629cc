package e2e

import (
	"crypto/rand"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/tlstest"
)

// The store returns to its snapshot too, so only the router knows of the revocation.
func TestEndToEndARouterKeepsATokenRevokedThatOldRecordsHave(t *testing.T) {
	skipIfShort(t)
	c, _ := planProtectedStores(t, tlstest.NewAuthority(t), 1)
	store := c.stores[0]
	c.begin()
	c.run("user add ann --role readwrite --no-password")
	c.save("token", "token create ann ci")
	store.stop()
	c.pd.stop()
	restoreDriver, restoreStore := c.pd.copyDataDir(), store.copyDataDir()
	c.pd.start()
	store.start()
	c.expect("kv put k v --token-file @token", 0, "")
	c.run("token revoke ann ci")
	c.atRouter("kv put k v --token-file @token", 3, "token")

	killAll(c.pd, store)
	restoreDriver()
	restoreStore()
	c.pd.start()
	store.start()
	c.expect("role add unrelated", 0, "")
	c.router.awaitLogText("does not stem from the router's revision")
	c.atRouter("kv put k v --token-file @token", 3, "token")
}

func TestEndToEndANewDriverAsksForNoStoreWhileARebuildAdvances(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := console{startCluster(t, 3, 2, "--snapshot-bytes-per-second=1048576"), t.TempDir()}
	var text []byte
	for i := range 12000 {
		text = fmt.Appendf(text, "%d\t", i)
		for range 100 {
			text = append(text, rand.Text()...)
		}
		text = append(text, '\n')
	}
	if err := os.WriteFile(c.dir+"/keys", text, 0o600); err != nil {
		t.Fatal(err)
	}
	c.run("kv load @keys")
	lost := c.stores[2]
	lost.kill()
	if err := os.RemoveAll(lost.logDir); err != nil {
		t.Fatal(err)
	}
	lost.startEmpty()
	eventually(t, time.Minute, "the rebuild to begin", func() error { return lacksText(c.ctl("op", "ls"), "learner") })

	c.pd.kill()
	c.pd.start()
	eventually(t, 5*time.Minute, "the rebuild to end", func() error {
		got := miructl(t, "", c.pd.addr, "cluster", "health")
		if strings.Contains(got.out, "add a store") {
			t.Fatalf("health says %s", got.out)
		}
		if got.code != 0 {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
}
