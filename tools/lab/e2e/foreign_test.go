package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// The only placement driver starts with an empty directory. The cluster serves
// throughout, and is whole again once the directory is restored.
func TestEndToEndAPlacementDriverLosesItsDirectory(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 2)
	store, id := c.stores[0], c.id()
	c.ctl("kv", "put", "before", "all")

	c.pd.kill()
	moveDir(t, c.pd.dataDir, c.pd.dataDir+".lost")
	c.pd.start()
	said := awaitHealthText(t, c.pd, "probably lost its data directory", id, "store at "+store.addr, "router at "+c.router.addr)
	if strings.Contains(said, "start 1 more") {
		t.Errorf("the operator is told to start stores: %s", said)
	}
	awaitHealthText(t, c.router, "lost its data directory", id)
	store.awaitLogText("not to cluster " + id)
	c.router.awaitLogText("not to cluster " + id)
	c.awaitValue("before", "all")

	// The operator starts a new store anyway, at the address of the old one.
	store.kill()
	stranger := c.anotherStore(t, t.TempDir())
	stranger.replaceFlag("--addr", store.addr)
	stranger.start()
	awaitHealthText(t, c.pd, "your keys are in the other cluster")
	eventually(t, time.Minute, "the new store to refuse the old router", func() error {
		got := miructl(t, "", c.router.addr, "kv", "put", "before", "astray", "--timeout", "1s")
		if got.code == 0 {
			t.Fatal("safety violation: the router wrote to a store of another cluster")
		}
		return containsAll(got.err, "wrong cluster")
	})
	stranger.kill()
	store.start()
	c.awaitValue("before", "all")
	c.ctl("kv", "put", "meanwhile", "too")

	c.pd.kill()
	moveDir(t, c.pd.dataDir, c.pd.dataDir+".empty")
	moveDir(t, c.pd.dataDir+".lost", c.pd.dataDir)
	c.pd.start()
	c.awaitHealthy()
	c.awaitValue("meanwhile", "too")
}

// The first address of --pd belongs to another cluster. A restarted store and a
// new router go on to the second one.
func TestEndToEndAForeignPlacementDriverIsSkippedAndNamed(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 2)
	c.ctl("kv", "put", "before", "all")
	foreign := c.anotherPD(t, t.TempDir())
	foreign.start()
	awaitHealthText(t, foreign, "start 1 more")
	for _, p := range []*process{c.router, c.stores[0]} {
		p.kill()
		p.replaceFlag("--pd", foreign.addr+","+c.pd.addr)
		p.start()
	}
	c.awaitValue("before", "all")
	awaitHealthText(t, c.pd, foreign.addr+" belongs to another cluster", "store at "+c.stores[0].addr, "router at "+c.router.addr)
	c.stores[0].awaitLogText("skipping a placement driver of another cluster")
}

func moveDir(t *testing.T, from, to string) {
	t.Helper()
	if err := os.Rename(from, to); err != nil {
		t.Fatal(err)
	}
}

// awaitHealthText waits until cluster health fails with all the wanted texts.
func awaitHealthText(t *testing.T, endpoint *process, want ...string) (said string) {
	t.Helper()
	eventually(t, time.Minute, "cluster health at the "+endpoint.spec.Name, func() error {
		got := miructl(t, "", endpoint.addr, "cluster", "health")
		if said = got.out + got.err; got.code == 0 {
			return fmt.Errorf("exit code 0: %s", said)
		}
		return containsAll(said, want...)
	})
	t.Log(said)
	return said
}

func (p *process) awaitLogText(want string) {
	p.t.Helper()
	eventually(p.t, time.Minute, "the log of "+p.spec.Name, func() error {
		log, _ := os.ReadFile(p.spec.Log)
		return containsAll(string(log), want)
	})
}

func (c *cluster) awaitValue(key, value string) {
	c.t.Helper()
	eventually(c.t, time.Minute, "the value of "+key, func() error {
		got := miructl(c.t, "", c.router.addr, "kv", "get", key)
		if strings.TrimSpace(got.out) != value {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
}

func containsAll(text string, want ...string) error {
	for _, w := range want {
		if !strings.Contains(text, w) {
			return fmt.Errorf("no %q in: %s", w, text)
		}
	}
	return nil
}
