package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// Six stores run in three zones, with strict zone isolation. When a zone is lost under load,
// all shards stay available and no replica is rebuilt until isolation is relaxed. Once the
// zone and the rule are back, the replicas spread out again.
func TestEndToEndScenarioAZoneIsLost(t *testing.T) {
	scenario(t)
	c := planCluster(t, 6, 16)
	zones := map[uint64]string{}
	for i, s := range c.stores {
		zones[uint64(i+1)] = string('a' + rune(i/2))
		s.spec.Args = append(s.spec.Args, "--label=zone="+zones[uint64(i+1)])
	}
	c.begin()
	c.ctl("config", "set", "store.down-after", "8s")
	c.ctl("config", "set", "placement.isolation", "zone")
	eventually(t, time.Minute, "every shard to stand in three zones", func() error { return c.checkSpread(zones, 3, 3) })

	stop := c.startWriters()
	killAll(c.stores[4], c.stores[5])
	lost := time.Now()
	eventually(t, 30*time.Second, "the stores of the lost zone to be given up", func() error {
		for _, s := range c.storeList()[4:] {
			if s.State != "down" {
				return fmt.Errorf("store %d is %s", s.ID, s.State)
			}
		}
		return nil
	})
	eventually(t, 30*time.Second, "every shard to be led", func() error { return c.checkSpread(zones, 2, 2) })
	c.refusedFor("isolation")
	if err := c.checkSpread(zones, 2, 2); err != nil {
		t.Errorf("crammed into two zones against the rule: %v", err)
	}
	eventually(t, 10*time.Second, "health to say what is missing", func() error {
		if got := miructl(t, "", c.router.addr, "cluster", "health"); got.code != 6 || !strings.Contains(got.out, "no store can take another") {
			return fmt.Errorf("%d:\n%s", got.code, got.out)
		}
		return nil
	})
	took := stop()
	t.Logf("%v without a zone: %d writes, p99 %v, longest %v", time.Since(lost).Round(time.Second), len(took), quantile(took, 0.99), quantile(took, 1))

	told := time.Now()
	c.ctl("config", "set", "placement.isolation", "")
	eventually(t, time.Minute, "every shard to have three replicas in two zones", func() error { return c.checkSpread(zones, 3, 2) })
	t.Logf("all replicas were rebuilt in two zones %v after that was allowed", time.Since(told).Round(100*time.Millisecond))

	back := time.Now()
	c.stores[4].start()
	c.stores[5].start()
	c.ctl("config", "set", "placement.isolation", "zone")
	eventually(t, time.Minute, "every shard to stand in three zones again", func() error { return c.checkSpread(zones, 3, 3) })
	t.Logf("replicas were spread again %v after the zone was back", time.Since(back).Round(100*time.Millisecond))
}

// checkSpread returns an error unless every shard has a leader and the given numbers of
// running voters and zones.
func (c *cluster) checkSpread(zones map[uint64]string, voters, apart int) error {
	for _, s := range c.shardList() {
		var in []string
		running := 0
		for _, r := range s.Replicas {
			if r.Role == "voter" && r.State == "running" && r.Connected {
				running++
				in = append(in, zones[r.Store])
			}
		}
		slices.Sort(in)
		if s.LeaderStore == 0 || running != voters || len(slices.Compact(in)) != apart {
			return fmt.Errorf("shard %d is led by store %d and has %+v", s.ID, s.LeaderStore, s.Replicas)
		}
	}
	return nil
}

// refusedFor waits until the explanation of a shard shows a store rejected by the filter.
func (c *cluster) refusedFor(filter string) {
	c.t.Helper()
	eventually(c.t, 30*time.Second, "a store to be refused by the filter "+filter, func() error {
		if said := c.ctl("scheduler", "why", "shard", "1"); !strings.Contains(said, filter) {
			return fmt.Errorf("%s", said)
		}
		return nil
	})
}
