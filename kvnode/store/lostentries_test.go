package store

import (
	"os"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestAFormerLeaderKeepsAWriteThatAnElectionWithAShortenedLogHasLost(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWith(t, 1, func(c *cluster) {
			c.disk = true
			c.config = func(s *Config) { s.Raft.ElectionTicks = 100 } // the first leader must stay until it is stopped
		})
		c.ask(1, putCall("first", "v"))
		leader := c.leader()
		victim, other := leader%3+1, (leader+1)%3+1
		setCut := func(cut map[ident.StoreID]uint64) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.cut = cut
		}

		oldLog, lagging := c.readLogFiles(victim), c.stop(other).ProcessCrash()
		setCut(map[ident.StoreID]uint64{victim: 0}) // it must not apply the write
		c.ask(1, putCall("second", "v"))
		onlyCopy, shortened := c.stop(leader).ProcessCrash(), c.stop(victim).ProcessCrash()
		for path, content := range oldLog {
			c.must(os.WriteFile(path, content, 0o600))
		}
		setCut(nil)
		c.start(victim, shortened)
		c.start(other, lagging)
		c.write(5)

		c.start(leader, onlyCopy)
		c.eventually("the former leader is suspended", func() bool { return c.report(leader).Differs })
		if !strings.Contains(c.content(leader), "second") {
			t.Fatal("the only copy of the write is gone")
		}
		c.stores[leader].Execute(&pdpb.Order{
			Shard: &metapb.Shard{Id: 1, Generation: 1},
			Step:  &pdpb.Order_Suspend{Suspend: &pdpb.Suspend{Copy: c.report(leader).Copy, Reason: "asked", Rebuild: true}},
		})
		c.eventually("it is rebuilt on command", func() bool { return c.report(leader).Suspended == "" })
		c.write(6)
		c.awaitSameApplied()
	})
}
