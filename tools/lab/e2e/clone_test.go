package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/internal/launch"
)

func TestEndToEndACloneLeavesItsOriginalAlone(t *testing.T) {
	t.Parallel()
	for name, run := range map[string]cloneRun{
		"one driver":                     {drivers: 1},
		"one driver and a store down":    {drivers: 1, storeDown: true, flags: []string{"--copied-raft-log=discard"}},
		"three drivers":                  {drivers: 3, flags: []string{"--copied-raft-log=discard"}},
		"three drivers and a store down": {drivers: 3, storeDown: true},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "one driver" {
				skipIfShort(t)
			}
			run.check(t)
		})
	}
}

type cloneRun struct {
	drivers   int
	storeDown bool
	flags     []string // of the clone's stores
}

func (r cloneRun) check(t *testing.T) {
	const keys = 100
	original, drivers := planWithDrivers(t, r.drivers)
	for _, d := range drivers[1:] {
		d.start()
	}
	original.begin()
	original.loadNumbered(keys)
	location := original.dir + "/backup"
	follower := original.newFollower(location)
	follower.start()
	original.expect("backup ls "+location, 0, "complete")
	follower.stop()
	original.run("backup forget " + location)

	clone, cloneDrivers := planWithDrivers(t, r.drivers, r.flags...)
	copies := slices.Concat(clone.stores, cloneDrivers)
	for i, p := range slices.Concat(original.stores, drivers) {
		original.run(fmt.Sprintf("kv put copied %d", i))
		p.snapshotTo(copies[i].dataDir)
	}
	running := slices.Concat(drivers, original.stores[:2], []*process{original.router})
	if r.storeDown {
		original.stores[2].kill()
	}

	// The clone's router and first store come up while its records still have two addresses of the original.
	for _, p := range append(cloneDrivers, clone.router, clone.stores[0]) {
		p.start()
	}
	clone.stores[0].awaitLogged("admitted by the placement driver")
	if got := miructlOnce(t, "", clone.router.addr, "kv", "put", "early", "clone", "--timeout=1s"); got.code == 0 {
		t.Error("the clone has taken a write with one of three stores")
	}
	clone.stores[1].start()
	clone.stores[2].start()
	clone.awaitHealthy()
	clone.expectNumbered(keys)
	clone.run("kv put owner clone")
	expectText(t, clone.newFollower(location).refuses(time.Minute), "choose another location")

	if r.storeDown {
		original.stores[2].start()
	}
	original.awaitHealthy()
	expectRunning(t, append(running, original.stores[2])...)
	if all := original.ctl("kv", "scan"); strings.Contains(all, "clone") {
		t.Errorf("the original has a write of the clone: %s", all)
	}
	for _, p := range append(copies[:3:3], clone.router) {
		log, _ := os.ReadFile(p.spec.Log)
		for _, other := range slices.Concat(original.stores, drivers) {
			if strings.Contains(string(log), other.addr) {
				t.Errorf("the clone's %s has called the original's %s", p.spec.Name, other.spec.Name)
			}
		}
	}
	original.stores[0].kill()
	original.stores[0].start()
	original.awaitHealthy()
	original.expectNumbered(keys)
}

// A store and then the only driver get new addresses, and the cluster keeps its backup.
func TestEndToEndProcessesMoveToNewAddresses(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c, _ := planWithDrivers(t, 1)
	moved := newDriver(t, "moved driver", launch.Daemon{DataDir: c.pd.dataDir, Shards: 2})
	for _, p := range c.all() {
		p.replaceFlag("--pd", c.pd.addr+","+moved.addr)
	}
	c.begin()
	follower := c.newFollower("@backup")
	follower.start()
	c.expect("backup ls @backup", 0, "complete")

	c.stores[0].kill()
	c.stores[0].replaceFlag("--addr", freeAddrs(t, 1)[0])
	c.stores[0].start()
	c.stores[0].awaitLogged("this store has a new address")
	c.awaitHealthy()

	// Without a driver, the moved store restarts on its peers' word, and is needed for the majority.
	killAll(follower, c.pd, c.stores[0])
	c.stores[0].spec.Log += ".2"
	c.stores[0].start()
	eventually(t, time.Minute, "both peers to accept the store", func() error {
		log, _ := os.ReadFile(c.stores[0].spec.Log)
		return containsAll(string(log), `"store connected" peer=2`, `"store connected" peer=3`)
	})
	c.stores[1].kill()
	c.run("kv put k v --timeout=30s")

	c.pd = moved
	c.pd.start()
	c.stores[1].start()
	c.awaitHealthy()
	follower.start()
	follower.awaitLogged("going on from delta")
}

// planWithDrivers plans a small cluster. Its field pd is the first of the drivers.
func planWithDrivers(t *testing.T, n int, storeFlags ...string) (console, []*process) {
	c := console{planCluster(t, 3, 2, append(storeFlags, fewReplicas)...), t.TempDir()}
	if n == 1 {
		return c, []*process{c.pd}
	}
	drivers := newDrivers(t, c.dir, n, 2)
	var endpoints []string
	for _, d := range drivers {
		endpoints = append(endpoints, d.addr)
	}
	c.pd = drivers[0]
	for _, p := range c.all() {
		p.replaceFlag("--pd", strings.Join(endpoints, ","))
	}
	return c, drivers
}

// snapshotTo copies the data directory as of one moment, whether or not the process runs.
func (p *process) snapshotTo(dir string) {
	p.t.Helper()
	_ = p.child.Signal(syscall.SIGSTOP)
	defer p.child.Signal(syscall.SIGCONT)
	eventually(p.t, time.Minute, "a copy of "+p.dataDir, func() error { // a rename may have been under way
		os.RemoveAll(dir)
		return os.CopyFS(dir, os.DirFS(p.dataDir))
	})
}

func expectRunning(t *testing.T, processes ...*process) {
	t.Helper()
	for _, p := range processes {
		if how, ended := p.child.Ended(); ended {
			t.Errorf("%s has ended with %s", p.spec.Name, how)
		}
	}
}
