package e2e

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/tlstest"
)

// The test follows docs/operations/clocks.md on a cluster with TLS and users.
func TestEndToEndTwoStoresDoubtTheirClocksAndAResetNeedsNoThird(t *testing.T) {
	skipIfShort(t)
	const day = 24 * time.Hour
	c, _ := planProtectedStores(t, tlstest.NewAuthority(t), 3)
	right, wrong, late := c.stores[0].withWallClock(), c.stores[1].withWallClock(), c.stores[2]
	c.begin()
	locks := keysOfAllShards()[:12]
	forLocks := func(verb, rest string, code int, text string) {
		t.Helper()
		for _, key := range locks {
			c.expect("kv "+verb+" "+key+rest, code, text)
		}
	}
	forLocks("put", " holder --ttl 1h", 0, "")

	killAll(c.stores...)
	right.start()
	wrong.ahead = day
	wrong.writeConstant(wrong.spec.Path, wrong.inFile)
	wrong.start()
	forLocks("put", "-plain 1", 0, "")
	c.expect("cluster health", 6, "clock")
	if got := miructl(t, "", c.router.addr, c.words("kv put doubtful 1 --ttl 1h --timeout 2s")...); got.code == 0 {
		t.Errorf("two stores with different clocks have set an expiry: %+v", got)
	}
	forLocks("get", "", 0, "holder")

	right.step(day)
	forLocks("put", " next --ttl 1h", 0, "")
	right.step(0)
	wrong.step(0)
	c.expect("cluster health", 6, "miructl cluster reset-time")
	c.expect("cluster reset-time", 0, "12 set back, 0 left")
	forLocks("put", "-brief 1 --ttl 1s", 0, "")
	forLocks("get", "-brief", 6, "there is no key")
	late.start()
	c.awaitHealthy()
	c.expect("cluster health", 6, "may have expired early")
	forLocks("get", "", 0, "next")
}
