package e2e

import (
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestEndToEndLeasesChangeUnderLoad(t *testing.T) {
	if testing.Short() {
		t.Skip("it restarts a store and the placement driver under load")
	}
	t.Parallel()
	c := planCluster(t, 3, 2)
	c.begin()
	admin := console{c, t.TempDir()}
	admin.expect("config set reads.lease maybe", 3, "choose true or false")
	admin.run("config set reads.lease true --dry-run", "kv put greeting hello")
	admin.expect("config set reads.lease false", 0, "false already")
	load := c.beginVerifiedLoad()

	c.stores[2].stop()
	admin.expect("config set reads.lease true", 0, "clocks")
	admin.expect("cluster status", 0, "reads.lease is changing to true: store 3 has not confirmed")
	if c.readsUnderLease(c.stores[:2]) {
		t.Error("a leader uses a lease before all stores honour it")
	}
	c.pd.kill()
	c.pd.start()
	c.stores[2].start()
	c.awaitHealthy()
	waittest.Until(t, "a read is served under a lease", func() bool { return c.readsUnderLease(c.stores) })
	if health := c.ctl("cluster", "health"); lacksText(health, "reads-lease") == nil {
		t.Errorf("the missing flag is an issue: %s", health)
	}

	admin.expect("config set reads.lease false", 0, "is now false (was true)")
	admin.expect("cluster status", 0, "reads.lease=off")
	if c.readsUnderLease(c.stores) {
		t.Error("a leader uses a lease although the status shows none")
	}
	load.finish()
}

// readsUnderLease reads a few times, and reports whether one of the stores used a lease for that.
func (c *cluster) readsUnderLease(stores []*process) bool {
	c.t.Helper()
	count := func() (sum float64) {
		for _, s := range stores {
			sum += s.metric(c.t, "miruvor_store_leased_reads_total", "")
		}
		return sum
	}
	before, kv := count(), c.open()
	defer kv.Close()
	for range 20 {
		if _, _, err := kv.Get(c.t.Context(), []byte("greeting")); err != nil {
			c.t.Fatal(err)
		}
	}
	return count() > before
}
