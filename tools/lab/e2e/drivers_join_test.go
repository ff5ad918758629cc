package e2e

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/internal/launch"
)

// No store or router restarts, and in the end none has a driver's address in its flags.
func TestEndToEndDriversJoinAndMoveByThemselves(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c, drivers := startWithThreeDrivers(t)

	// A machine boots without its disk, and then with it.
	d, unmounted := drivers[2], drivers[2].dataDir+".unmounted"
	for _, change := range []func() error{
		func() error { return os.Rename(d.dataDir, unmounted) },
		func() error { return errors.Join(os.RemoveAll(d.dataDir), os.Rename(unmounted, d.dataDir)) },
	} {
		d.kill()
		if err := change(); err != nil {
			t.Fatal(err)
		}
		d.start()
		c.awaitDriver(d)
	}

	members := strings.Split(d.flagValue("--initial-cluster"), ",")
	for i, former := range drivers {
		name, moved := fmt.Sprintf("pd-%d", i+1), launch.Daemon{DataDir: former.dataDir, EtcdPeerAddr: freeAddrs(t, 1)[0], Shards: 2}
		if i == 1 {
			moved.DataDir = t.TempDir()
		}
		members[i] = name + "=" + moved.EtcdPeerAddr
		former.kill()
		drivers[i] = newDriver(t, "moved "+name, moved, "--name="+name, "--initial-cluster="+strings.Join(members, ","))
		drivers[i].start()
		c.awaitDriver(drivers[i])
	}
	drivers[0].kill()
	c.expect("cluster health", 6, "2 of 3 do")
	c.run("config set limit.operators 7")
}

// The third driver serves over the connections that it has opened itself.
func TestEndToEndHealthFindsAnUnreachableDriver(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c, drivers := startWithThreeDrivers(t)
	d, addr := drivers[2], freeAddrs(t, 1)[0]
	published := d.flagValue("--etcd-peer-addr")
	d.kill()
	d.replaceFlag("--etcd-peer-addr", addr)
	d.start()
	for _, other := range drivers[:2] {
		c.expect("cluster health", 6, other.addr+" cannot connect to pd-3 at "+published)
	}
	c.expect("cluster check --wait=0", 6, "cannot connect to pd-3 at "+published)

	d.kill()
	d.replaceFlag("--initial-cluster", strings.Replace(d.flagValue("--initial-cluster"), published, addr, 1))
	d.start()
	d.awaitLogged("changed the etcd peer address")
	c.awaitDriver(d)
}

func TestEndToEndThreeRecoveredDriversBecomeHealthy(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c, drivers := startWithThreeDrivers(t)
	killAll(drivers...)
	for _, d := range drivers {
		if err := os.RemoveAll(d.dataDir); err != nil {
			t.Fatal(err)
		}
		d.start()
	}
	c.awaitReports(drivers) // all know the ID of the empty cluster
	eventually(t, time.Minute, "the recovery", func() error {
		got := miructlOnce(t, "", c.pd.addr, "pd", "recover", "--commit", "--allow-open")
		return containsAll(got.out+got.err, "Recovered.")
	})
	c.awaitReports(drivers)
	c.awaitHealthy()
}

func startWithThreeDrivers(t *testing.T) (console, []*process) {
	c, drivers := planWithDrivers(t, 3)
	for _, d := range drivers[1:] {
		d.start()
	}
	c.begin()
	c.awaitReports(drivers)
	return c, drivers
}

// awaitDriver waits until a driver serves in a healthy cluster.
func (c console) awaitDriver(d *process) {
	c.t.Helper()
	c.pd = d
	leading(c.t, nil, d.addr)
	c.awaitHealthy()
}

// awaitReports waits until the leader knows that each driver reaches the others.
func (c console) awaitReports(drivers []*process) {
	c.t.Helper()
	pd, err := pdclient.Open([]string{c.pd.addr}, pdclient.Options{})
	if err != nil {
		c.t.Fatal(err)
	}
	defer pd.Close()
	eventually(c.t, time.Minute, "the reports of all drivers", func() error {
		status, err := pd.ClusterStatus(c.t.Context())
		linked := slices.DeleteFunc(status.GetProcesses(), func(p *pdpb.ProcessStatus) bool {
			return p.Report.DriverLinks == nil || len(p.Report.DriverLinks.Failed) > 0
		})
		if err == nil && len(linked) != len(drivers) {
			return fmt.Errorf("only %v", linked)
		}
		return err
	})
}

func (p *process) flagValue(name string) (value string) {
	for _, arg := range p.spec.Args {
		if rest, ok := strings.CutPrefix(arg, name+"="); ok {
			value = rest
		}
	}
	return value
}
