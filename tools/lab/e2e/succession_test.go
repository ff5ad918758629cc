package e2e

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// startSlowToRebuild starts a cluster with 100 numbered keys, whose stores take several seconds to fill another.
func startSlowToRebuild(t *testing.T) *cluster {
	c := startCluster(t, 3, 4, "--snapshot-bytes-per-second=1048576")
	c.loadNumbered(100)
	c.writeIncompressible(16)
	return c
}

func (c *cluster) writeIncompressible(mebibytes int) {
	c.t.Helper()
	kv := c.open()
	defer kv.Close()
	for i := range 8 * mebibytes {
		value := make([]byte, 128<<10)
		rand.Read(value)
		if _, err := kv.Put(c.t.Context(), fmt.Append(nil, "random-", i), value); err != nil {
			c.t.Fatal(err)
		}
	}
}

// bootWithoutDisk restarts a store on an empty directory. The result restarts it on its own again.
func (p *process) bootWithoutDisk() (mount func()) {
	reboot := func(change func() error) {
		p.kill()
		if err := errors.Join(os.RemoveAll(p.logDir), change()); err != nil {
			p.t.Fatal(err)
		}
		p.start()
	}
	away := p.dataDir + ".unmounted"
	reboot(func() error { return os.Rename(p.dataDir, away) })
	return func() {
		reboot(func() error { return errors.Join(os.RemoveAll(p.dataDir), os.Rename(away, p.dataDir)) })
	}
}

func (p *process) awaitUnready(text string) {
	p.t.Helper()
	eventually(p.t, 30*time.Second, "/readyz to say why it fails", func() error { return lacksText(fmt.Sprint(p.ready()), text) })
}

func TestEndToEndAnEmptyStoreSucceedsTheOneAtItsAddress(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := startSlowToRebuild(t)
	admin, successor := console{c, t.TempDir()}, c.stores[2]
	admin.run("store label 3 zone=inherited", "store label 2 zone=b", "store label 1 zone=a", "store weight 3 1.75")
	mount := successor.bootWithoutDisk()
	successor.awaitUnready("in place of store 3")
	admin.expect("cluster health", 0, "is only not mounted")

	// Without a placement driver, a store that has its data becomes ready, and the successor does not.
	killAll(c.pd, successor, c.stores[0])
	successor.start()
	successor.awaitUnready("it began empty")
	c.stores[0].start()
	eventually(t, time.Minute, "store 1 to be ready", c.stores[0].ready)
	successor.awaitUnready("it began empty")

	c.pd.start()
	eventually(t, 2*time.Minute, "the successor to be ready", successor.ready)
	c.stores[0].kill()
	c.expectNumbered(100)
	c.stores[0].start()
	c.awaitHealthy()
	_, record, _ := strings.Cut(c.ctl("store", "ls", "-o", "json"), `"id": 4`)
	expectText(t, record, "inherited", "1.75")

	// The old disk returns after its store was removed. A service manager restarts the process.
	mount()
	eventually(t, time.Minute, "a third store at that address", func() error {
		if _, ended := successor.child.Ended(); ended {
			successor.start()
		}
		return lacksText(fmt.Sprint(successor.ready()), "in place of store 4")
	})
	eventually(t, 2*time.Minute, "it to be ready", successor.ready)
	c.awaitHealthy()
	c.expectNumbered(100)
}

func TestEndToEndADiskThatWasNotMountedReturnsDuringTheRebuild(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := startSlowToRebuild(t)
	admin := console{c, t.TempDir()}
	admin.run("config set limit.store-incoming 1")
	mount := c.stores[2].bootWithoutDisk()
	eventually(t, time.Minute, "a replica to be rebuilt", func() error {
		s, err := c.status()
		if err == nil && (s.StoresTotal < 4 || s.ShardsFullyReplicated == 0) {
			err = fmt.Errorf("%+v", s)
		}
		return err
	})
	mount()
	c.stores[2].awaitUnready("in place of store 4")
	eventually(t, 2*time.Minute, "store 3 to be ready", c.stores[2].ready)
	c.awaitHealthy()
	admin.expect("store ok-to-stop "+c.stores[2].addr, 0, "until store 3 is back")
	c.stores[0].kill()
	c.expectNumbered(100)
}

func TestEndToEndAStoreThatIsFarBehindIsNotReady(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := startCluster(t, 3, 1, "--snapshot-bytes-per-second=1048576")
	c.storesServe()
	c.stores[2].stop()
	c.writeIncompressible(16)
	for _, s := range c.stores[:2] { // their logs no longer reach back to store 3
		s.stop()
		os.RemoveAll(s.logDir)
		s.start()
	}
	c.awaitReadable("random-0")
	c.stores[2].start()
	c.stores[2].awaitUnready("cannot count on it")
	eventually(t, time.Minute, "store 3 to be ready", c.stores[2].ready)
	c.ctl("store", "ok-to-stop", "1", "--wait=3s")
}
