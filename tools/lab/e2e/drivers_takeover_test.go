package e2e

import (
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
)

// Each command runs once, with its default timeout. It begins when the leader has just gone.
func TestEndToEndCommandsSurviveAChangeOfTheLeadingDriver(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c, drivers := startWithThreeDrivers(t)
	c.router.kill()
	c.router.spec.Args = append(c.router.spec.Args, "--admin-actions")
	c.router.start()
	c.awaitHealthy()
	for round, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL, syscall.SIGSTOP} {
		c.run("scheduler pause leaders")
		c.expect("shard transfer-leader 1 --dry-run", 0, "")
		c.expect("shard transfer-leader 2 --dry-run", 0, "")
		leads := leading(t, drivers, c.router.addr)
		other := drivers[(slices.Index(drivers, leads)+1)%len(drivers)]
		if err := leads.child.Signal(signal); err != nil {
			t.Fatal(err)
		}
		var commands sync.WaitGroup
		for i, endpoint := range []string{other.addr, c.router.addr} {
			for _, line := range []string{
				fmt.Sprintf("shard transfer-leader %d --wait", i+1),
				fmt.Sprintf("namespace create shop-%d-%d", round, i),
				"shard rebalance --dry-run",
				"config set limit.operators 7",
			} {
				commands.Go(func() {
					if got := miructlOnce(t, "", endpoint, c.words(line)...); got.code != 0 {
						t.Errorf("the leader was %v; miructl %s at %s: %+v", signal, line, endpoint, got)
					}
				})
			}
		}
		commands.Wait()
		leads.kill()
		leads.start()
		c.run("scheduler resume leaders")
		c.awaitDriver(leads)
	}

	// A whole machine dies, so the next leader waits for its store, longer than the timeout.
	killAll(leading(t, drivers, c.router.addr), c.stores[0])
	if got := miructlOnce(t, "", c.router.addr, "shard", "rebalance", "--dry-run"); got.code != 0 {
		t.Errorf("without a store: %+v", got)
	}
}
