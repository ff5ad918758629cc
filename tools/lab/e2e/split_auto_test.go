package e2e

import (
	"fmt"
	"testing"
	"time"
)

// Three stores join a cluster of two large shards. The shards split by themselves, also through a
// restart of the placement driver, until all six stores have their share. Clients see no error.
func TestEndToEndScenarioNewStoresGetTheirShareOfTwoShards(t *testing.T) {
	scenario(t)
	const shardsPerStore = 4
	c := startCluster(t, 3, 2)
	input := smallInput(t, 40_000)
	c.beginLoad(input).wait()
	c.ctl("config", "set", "split.auto", "off") // until the stores have joined
	c.ctl("config", "set", "split.window", "1s")
	c.ctl("config", "set", "split.spread-bytes", "256KiB")
	load := c.beginVerifiedLoad("--mix=ycsb-a")
	for range 3 {
		c.join()
	}
	c.ctl("config", "set", "split.auto", "")

	c.awaitShards(4)
	c.pd.kill()
	c.pd.start()
	c.awaitShards(shardsPerStore * len(c.stores))
	c.balanced(5*time.Minute, 1, 2, 3, 4, 5, 6)
	t.Log(c.ctl("store", "ls"))
	load.finish()
	c.verify(input)
	c.nothingLeftBehind()
}

// awaitShards waits until there are at least so many shards.
func (c *cluster) awaitShards(want int) {
	c.t.Helper()
	eventually(c.t, 5*time.Minute, fmt.Sprint(want, " shards"), func() error {
		s, err := c.status()
		if err == nil && s.ShardsTotal < want {
			err = fmt.Errorf("there are %d", s.ShardsTotal)
		}
		return err
	})
}
