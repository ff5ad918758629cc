package e2e

import (
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/tlstest"
)

// A machine dies behind one address, and the next two connections go to it too. With -v, the test
// prints how long each client pauses.
func TestSDKFailoverTimes(t *testing.T) {
	if testing.Short() {
		t.Skip("measures wall time: run it with MIRUVOR_BIN and without -short")
	}
	runtimes, c := sdkRuntimes(t), startSDKCluster(t)
	var group sync.WaitGroup
	defer group.Wait()
	group.Go(func() {
		t.Run("go", func(t *testing.T) {
			driver := &goDriver{ctx: t.Context()}
			defer driver.close()
			c.timeFailovers(t, driver)
		})
	})
	for _, runtime := range runtimes {
		group.Go(func() { t.Run(runtime.name, func(t *testing.T) { c.timeFailovers(t, startDriver(t, runtime)) }) })
	}
}

func (c *sdkCluster) timeFailovers(t *testing.T, driver sdkDriver) {
	type step = map[string]any
	connect, die := step{"call": "connect", "routers": "$balancer"}, step{"fault": "lose-machine", "count": 2}
	increment, next := step{"call": "increment", "key": "@n", "delta": "1"}, step{"call": "next", "count": 1}
	for name, steps := range map[string][]step{
		"call":  {connect, increment, die, increment},
		"watch": {connect, {"call": "watch", "key": "@k"}, next, die, {"call": "put", "key": "@k", "by": "go"}, next},
		"scan": {
			connect,
			{"do": "fill", "count": 30, "size": 100_000},
			{"fault": "pause-streams"},
			{"call": "scan", "prefix": "@"},
			next,
			die,
			{"call": "next", "count": 30},
			{"do": "seen", "count": 30},
		},
	} {
		t.Run(name, func(t *testing.T) { expectFailover(t, c.runCase(t, driver, sdkLayouts[0], steps).balancer) })
	}
}

func expectFailover(t *testing.T, b *tcpBalancer) {
	took := time.Since(b.died).Round(100 * time.Millisecond)
	t.Logf("%s paused for %v", t.Name(), took)
	if took > 7*time.Second {
		t.Error("want about 5 s")
	}
}

// Every command begins with new connections, which a balancer may send to a dead machine.
func TestEndToEndMiructlPassesADeadMachineBehindOneAddress(t *testing.T) {
	if testing.Short() {
		t.Skip("measures wall time: run it with MIRUVOR_BIN and without -short")
	}
	c, _ := planProtected(t, tlstest.NewAuthority(t))
	c.beginBehindTunnel()
	c.run("kv put k v")
	for _, line := range []string{"kv get k", "cluster status", "client ls"} {
		b := newTCPBalancer(t, c.router.addr)
		b.loseMachine(2)
		if got := miructl(t, "", b.addr, c.words(line)...); got.code != 0 {
			t.Errorf("miructl %s: %+v", line, got)
		}
		expectFailover(t, b)
	}
}
