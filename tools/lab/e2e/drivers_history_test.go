package e2e

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

func TestTwoReleasesLeaveAnIntactDriverOfTheOldOneOut(t *testing.T) {
	old := releasedBin(t)
	c, drivers := planWithDrivers(t, 3)
	for _, d := range drivers {
		d.install(old)
		d.start()
	}
	leading(t, nil, drivers[2].addr)
	killAll(drivers...)
	for _, d := range drivers[:2] {
		d.install(built(t, ""))
		d.startEmpty()
	}
	leading(t, nil, c.pd.addr)
	drivers[2].start()
	c.expect("cluster health", 6, "pd-3 runs on the directory of another cluster")

	drivers[2].kill()
	drivers[2].install(built(t, ""))
	drivers[2].startEmpty()
	eventuallyReady(t, time.Minute, "pd-3 to join", drivers[2].ready)
	for _, d := range drivers {
		d.stop()
		d.install(old)
		d.start()
		eventuallyReady(t, time.Minute, "the rollback of "+d.spec.Name, d.ready)
	}
}

// The test follows "Different histories" in docs/operations/placement-driver.md.
func TestEndToEndTwoEmptyDriversLeaveAnIntactOneOut(t *testing.T) {
	skipIfShort(t)
	c, drivers := planWithDrivers(t, 3)
	asNode := c.protect(tlstest.NewAuthority(t), drivers[1:]...)
	for _, d := range drivers[1:] {
		d.start()
	}
	c.begin()
	const asAnn = " --user ann --password-file @ann"
	c.save("ann", "user add ann --role admin --generate-password")
	c.run("kv put fruit apple")
	intact := drivers[2]
	eventuallyReady(t, time.Minute, "pd-3 to serve", intact.ready)

	killAll(drivers...)
	for _, d := range drivers[:2] {
		d.startEmpty()
	}
	eventuallyReady(t, time.Minute, "the new cluster", c.pd.ready)
	intact.start()
	if err := os.WriteFile(c.dir+"/no-profile", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("MIRUVOR_PROFILE", c.dir+"/no-profile")
	c.expect("cluster health"+asNode, 6, "pd-3 runs on the directory of another cluster")
	c.expect("cluster health"+asNode, 6, "miructl pd recover")
	intact.awaitLogged("different histories")

	c.expect("pd recover --commit"+asNode, 0, "Recovered.")
	t.Setenv("MIRUVOR_PROFILE", c.dir+"/profile")
	c.expect("cluster health", 6, "move its directory away")
	intact.stop()
	intact.startEmpty()
	c.awaitHealthy()

	for _, p := range []*process{leading(t, drivers, c.pd.addr), c.router} {
		p.stop()
		p.start()
	}
	c.awaitHealthy()
	c.expect("kv get fruit"+asAnn, 0, "apple")
}

func TestEndToEndADriverOnAnOldDirectoryJoinsAgain(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c, drivers := startWithThreeDrivers(t)
	d := drivers[2]
	// If etcd changes its leader meanwhile, the driver simply catches up, and the scene is repeated.
	for round := range 5 {
		d.stop()
		restore := d.copyDataDir()
		d.start()
		c.awaitDriver(d)
		c.run(fmt.Sprint("config set limit.operators ", 7+round))
		d.kill()
		restore()
		d.start()
		var how string
		eventuallyReady(t, time.Minute, "the driver to exit or to serve", func() error {
			var ended bool
			if how, ended = d.child.Ended(); ended {
				return nil
			}
			return d.ready()
		})
		if how != "" {
			expectText(t, how+proc.Tail(d.spec.Log, 1), "exit status 1", "old copy", "start the driver again")
			d.start()
			c.awaitDriver(d)
			drivers[0].kill()
			c.expect("config set limit.operators 6", 0, "") // the quorum needs the new member's vote
			return
		}
	}
	t.Fatal("the old directory was never noticed")
}

// startEmpty moves the directory of a stopped process away, and starts the process.
func (p *process) startEmpty() {
	p.t.Helper()
	if err := os.Rename(p.dataDir, p.t.TempDir()+"/former"); err != nil {
		p.t.Fatal(err)
	}
	p.start()
}
