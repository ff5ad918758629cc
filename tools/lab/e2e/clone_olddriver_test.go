package e2e

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

func TestEndToEndAnOldDriverStopsNoStore(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c, _ := planWithDrivers(t, 1)
	c.begin()
	c.pd.kill()
	restore := c.pd.copyDataDir()
	c.pd.start()
	for _, s := range c.stores {
		s.kill()
		s.spec.Log += ".2"
		s.start()
		s.awaitLogged("admitted by the placement driver")
	}
	c.awaitHealthy()

	c.pd.kill()
	restore()
	c.pd.start()
	c.healthNames("older records than the stores")
	c.run("kv put k v")
	c.expect("pd recover --commit --allow-open", 0, "Recovered.")
	c.awaitHealthy()
	expectRunning(t, c.all()...)
}

func TestEndToEndAnOldDriverAndAnEmptyStoreOpenNoRouter(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c, _ := planWithDrivers(t, 1)
	c.begin()
	c.run("kv put secret 42")
	c.pd.kill()
	restore := c.pd.copyDataDir()
	c.pd.start()
	c.awaitHealthy()
	const asAnn = " --user ann --password-file @ann"
	c.save("ann", "user add ann --role admin --generate-password")
	c.run("auth enable" + asAnn)

	killAll(append([]*process{c.pd}, c.stores...)...)
	restore()
	empty := newStore(t, "empty store", filepath.Join(c.dir, "empty"), tmpfsDir(t), c.pd.addr, fewReplicas)
	fresh := newRouter(t, filepath.Join(c.dir, "router"), c.pd.addr)
	empty.start()
	fresh.start()
	c.pd.start()
	c.awaitOneStoreAndTwoRouters()
	c.pd.kill() // in the next term, the empty store has a copy of the old records
	c.pd.start()
	c.awaitOneStoreAndTwoRouters()
	for _, s := range c.stores {
		s.start()
	}
	c.healthNames("older records than the stores")
	expectClosed := func() {
		t.Helper()
		expectText(t, c.ctl(c.words("kv get secret --timeout=30s"+asAnn)...), "42")
		for _, r := range []*process{c.router, fresh} {
			if got := miructlOnce(t, "", r.addr, "kv", "get", "secret", "--timeout=2s"); got.code == 0 {
				t.Fatalf("a client without credentials has read %q", got.out)
			}
		}
	}
	expectClosed()
	c.expect("pd recover --commit", 0, "authentication is on")
	eventuallyReady(t, time.Minute, "the new router to get routes", fresh.ready)
	expectClosed()
}

func (c console) awaitOneStoreAndTwoRouters() {
	c.t.Helper()
	eventuallyReady(c.t, time.Minute, "stores and routers to report", func() error {
		var s status
		err := json.Unmarshal([]byte(miructl(c.t, "", c.pd.addr, "cluster", "status", "-o", "json").out), &s)
		if err == nil && (s.StoresUp != 1 || len(s.Routers) != 2) {
			err = fmt.Errorf("%+v", s)
		}
		return err
	})
}

// The driver and two stores serve from snapshots when the third returns on its own volume.
func TestEndToEndOneStoreWithAnotherHistoryStopsNoOther(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c, _ := planWithDrivers(t, 1)
	c.begin()
	withData := append([]*process{c.pd}, c.stores...)
	restored, late := withData[:3], withData[3]
	var restores []func()
	for _, p := range withData {
		p.stop()
		restores = append(restores, p.copyDataDir())
	}
	for _, p := range withData {
		p.start()
	}
	c.awaitHealthy()
	killAll(c.all()...)
	for i, p := range restored {
		restores[i]()
		p.start()
	}
	c.router.start()
	c.expect("kv put k before", 0, "")
	c.writeFor(6 * time.Second) // until then, they would give way

	late.start()
	c.healthNames("serves without store 3")
	c.healthNames("has seen records that the placement drivers lack")
	c.run("kv put k after")
	expectRunning(t, restored...)

	late.kill()
	late.replaceFlag("--data-dir", filepath.Join(c.dir, "empty"))
	late.start()
	c.awaitHealthy()
	c.awaitValue("k", "after")
}

// Each witness alone remembers a sync across a power failure.
func TestEndToEndWitnessesRememberAcrossAPowerFailure(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c, _ := planWithDrivers(t, 1)
	c.begin()
	victim := c.stores[2]
	victim.snapshotTo(c.dir + "/for-driver")
	victim.snapshotTo(c.dir + "/for-peer")
	c.writeFor(8 * time.Second) // twice what a witness may forget
	for _, p := range c.all() {
		signal(p, syscall.SIGSTOP) // so that no witness sees a stream end
	}
	killAll(c.all()...)
	for dir, witness := range map[string]*process{"/for-driver": c.pd, "/for-peer": c.stores[0]} {
		witness.start()
		victim.replaceFlag("--data-dir", c.dir+dir)
		expectText(t, victim.refuses(time.Minute), "old copy", "but that boot has synced")
		witness.kill()
	}
}
