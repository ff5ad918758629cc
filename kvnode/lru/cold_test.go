package lru

import "testing"

func (c *cache) choose(keys, minIdleMs uint64) []Row {
	c.t.Helper()
	victims, err := c.sweep.Choose(c.table, c.rows, Goal{Need: Amount{Keys: keys}, NowMs: c.now, MinIdleMs: minIdleMs})
	if err != nil {
		c.t.Fatal(err)
	}
	return victims
}

func TestAStepTakesOnlyIdleKeysAndReportsTheNext(t *testing.T) {
	c := newCache(t, 100, 1000)
	c.useAll(0, 100)
	if victims := c.choose(0, 0); len(victims) > 0 || c.sweep.ColdKeys() != (ColdKeys{Scanned: true, UsedMs: 1, LargestBytes: 100}) {
		t.Errorf("a scan has %d victims, and reports %+v", len(victims), c.sweep.ColdKeys())
	}
	if victims := c.choose(50, 90); len(victims) != 10 || c.sweep.ColdKeys().UsedMs != 11 {
		t.Errorf("a step has %d victims, and reports %+v", len(victims), c.sweep.ColdKeys())
	}
	c.table = NewTable(1000)
	if victims := c.choose(50, 1000); len(victims) != 50 || !c.sweep.ColdKeys().Untracked {
		t.Errorf("a new leader has %d victims, and reports %+v", len(victims), c.sweep.ColdKeys())
	}
}

// Other shards do not evict while this one reports much older keys.
func TestASweepSoonStopsReportingKeysThatWereDeleted(t *testing.T) {
	const old, all = 20_000, 80_000
	c := newCache(t, all, 8*all)
	c.useAll(0, old)
	c.shrinkTo(old - 1000)
	clear(c.versions)
	c.useAll(old, all)
	for steps := 0; c.sweep.ColdKeys().UsedMs <= old; steps++ {
		if victims := c.choose(10, all-old); len(victims) > 0 || steps > maxEffort/maxRows {
			t.Fatalf("step %d has %d victims, and reports %+v", steps, len(victims), c.sweep.ColdKeys())
		}
	}
}
