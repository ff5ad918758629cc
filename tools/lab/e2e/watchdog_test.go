package e2e

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/miruchaos/disk"
)

// Only the files of one kind of work suffer, so no loop of the store meets the trouble.
func TestEndToEndTheWatchdogSeesBackgroundWork(t *testing.T) {
	skipIfShort(t)
	const staged = "data/db/staged/*/*"
	split := func(c *cluster) { c.ctl("shard", "split", "1", "--yes") }
	for name, test := range map[string]struct {
		trouble disk.Trouble
		provoke func(*cluster)
	}{
		"a table hangs":    {disk.Trouble{Calls: disk.Syncs, Files: "data/db/*.sst", Hang: true}, func(c *cluster) { c.writeIncompressible(24) }},
		"a snapshot hangs": {disk.Trouble{Calls: disk.Writes, Files: staged, Hang: true}, func(c *cluster) { c.ctl("store", "drain", "1") }},
		"a split hangs":    {disk.Trouble{Calls: disk.Writes, Files: staged, Hang: true}, split},
		"a split is slow": {disk.Trouble{Calls: disk.Writes, Files: staged, Delay: time.Second}, func(c *cluster) {
			c.writeIncompressible(8) // RocksDB writes up to 1 MiB at a time, so the copy takes at least 8 s
			split(c)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c := planCluster(t, 3, 1, "--memtable-bytes=33554432")
			victim := c.stores[2]
			if name == "a snapshot hangs" {
				victim = c.anotherStore(t, t.TempDir())
			}
			d := victim.mountFaultyDisk()
			c.begin()
			c.writeIncompressible(4)
			if err := d.SetTrouble(test.trouble); err != nil {
				t.Fatal(err)
			}
			defer d.SetTrouble(disk.Trouble{}) // a process that hangs cannot be killed
			if victim.child == nil {
				victim.start()
				eventually(t, time.Minute, "the added store to be ready", victim.ready)
			}
			test.provoke(c)

			if test.trouble.Hang {
				c.healthNames(`.sst" has taken`)
				d.SetTrouble(disk.Trouble{})
				eventually(t, time.Minute, "the store to recover", func() error {
					page, err := get("http://" + victim.metrics + "/metrics")
					return errors.Join(err, lacksText(page.body, `miruvor_store_problem{kind="disk_hung"} 0`), victim.ready())
				})
				return
			}
			began := time.Now()
			eventually(t, 2*time.Minute, "the split", func() error { return lacksText(fmt.Sprint(len(c.shardList())), "2") })
			if hangs := victim.metric(t, "miruvor_store_disk_hangs_total", ""); hangs > 0 || time.Since(began) < 7*time.Second {
				t.Errorf("%v hangs in a copy of %v, want none in at least 7 s", hangs, time.Since(began))
			}
		})
	}
}
