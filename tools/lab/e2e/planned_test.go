package e2e

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"testing"
	"time"
)

// backgroundWriters is how many clients write while a store is stopped.
const backgroundWriters = 8

// election is the shortest time that an election takes after a timeout, or with leases.
const election = 500 * time.Millisecond

// Each store in turn stops gracefully under load, loses its tmpfs as in a reboot, and returns
// with the same replica IDs. No client sees an error or waits for an election.
func TestEndToEndPlannedRestartsOfMachinesAreNotNoticed(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := planCluster(t, 3, 16)
	// Without leases, an election after the exit would be too fast to tell from a transfer.
	c.pd.spec.Args = append(c.pd.spec.Args, "--reads-lease")
	c.begin()
	for i := range c.stores {
		longest := leastOf(func() time.Duration { return c.restartMachine(i) }, election)
		if longest > election {
			t.Errorf("the longest write took %v: as if a leader had died", longest)
		}
	}
}

// restartMachine restarts the machine of a store as planned, and returns how long
// the longest write took meanwhile.
func (c *cluster) restartMachine(i int) time.Duration {
	c.t.Helper()
	s, id := c.stores[i], uint64(i+1)
	before := c.peersOf(id)
	stop := c.startWriters()
	if how := s.stop(); how != "exit status 0" {
		c.t.Errorf("%s ended with %s", s.spec.Name, how)
	}
	if err := os.RemoveAll(s.logDir); err != nil {
		c.t.Fatal(err)
	}
	s.start()
	eventually(c.t, time.Minute, s.spec.Name+" to serve", s.ready)
	took := stop()
	c.t.Logf("%d writes meanwhile: p50 %v, p99 %v, p99.9 %v, longest %v",
		len(took), quantile(took, 0.5), quantile(took, 0.99), quantile(took, 0.999), quantile(took, 1))
	c.awaitHealthy()
	c.awaitCaughtUp()
	if after := c.peersOf(id); !maps.Equal(after, before) {
		c.t.Errorf("%s had the names %v and has %v", s.spec.Name, before, after)
	}
	return quantile(took, 1)
}

// leastOf measures up to three times, until a result is within the limit, and returns the
// smallest. A delay caused by the cluster repeats; a stall of the test machine does not.
func leastOf(measure func() time.Duration, limit time.Duration) time.Duration {
	least := measure()
	for again := 0; again < 2 && least > limit; again++ {
		least = min(least, measure())
	}
	return least
}

// startWriters writes until stop is called or the test ends. stop returns the sorted
// latencies. No write may fail.
func (c *cluster) startWriters() (stop func() []time.Duration) {
	c.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	c.t.Cleanup(func() { cancel(); wg.Wait() })
	took := make([][]time.Duration, backgroundWriters)
	for w := range backgroundWriters {
		kv := c.open()
		wg.Go(func() {
			defer kv.Close()
			for i := 0; ctx.Err() == nil; i++ {
				began := time.Now()
				if _, err := kv.Put(context.Background(), fmt.Appendf(nil, "planned/%d/%d", w, i), []byte("v")); err != nil {
					c.t.Errorf("writer %d: %v", w, err)
					return
				}
				took[w] = append(took[w], time.Since(began))
			}
		})
	}
	return func() []time.Duration {
		cancel()
		wg.Wait()
		all := slices.Sorted(slices.Values(slices.Concat(took...)))
		if len(all) == 0 {
			c.t.Fatal("nothing was written")
		}
		return all
	}
}
