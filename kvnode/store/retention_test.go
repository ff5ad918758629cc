package store

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestLogsAreShortUnlessAMemberLags(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const floor, valueBytes = 256 << 10, 32 << 10
		c := newClusterWith(t, 1, func(c *cluster) {
			c.workers, c.retain = 1, 16*floor
			c.config = func(s *Config) { s.SyncEvery = 5 * time.Millisecond }
		})
		c.write(1)
		e := c.stop(3)
		for range 32 {
			c.ask(1, putCall("large", strings.Repeat("v", valueBytes)))
			c.eventually("the state is synced", func() bool { r := c.report(1); return r.Durable == r.Applied })
		}
		for _, s := range c.stores {
			c.eventually("the log holds what store 3 misses", func() bool { return s.LogBytes() > 32*valueBytes })
		}
		c.start(3, e.ProcessCrash())
		for _, s := range c.stores {
			c.eventually("leader and followers drop what all have", func() bool {
				c.write(1)
				return s.LogBytes() <= floor
			})
		}
	})
}

// The logs are on disk and the state was never synced, so after a power failure all writes
// exist only in logs that are larger than the new budget.
func TestALogBeyondALoweredBudgetLosesNothing(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const writes = 20
		c := newClusterWith(t, 1, func(c *cluster) {
			c.workers, c.disk = 1, true
			c.config = func(s *Config) { s.Sync, s.TickEvery = SyncNever, 20*time.Millisecond }
			c.fileBytes = 32 << 20 // a further file would sync the state
			c.budgetBytes = 4 * c.fileBytes
		})
		value := strings.Repeat("v", 700<<10)
		for i := range writes {
			c.ask(1, putCall(fmt.Sprint(i), value))
		}
		c.retain, c.budgetBytes, c.fileBytes, c.osBoot = 1<<20, 10<<20, 1<<20, "another"
		var restarts []func()
		for id := ident.StoreID(1); id <= 3; id++ {
			before, e := c.replicaIDs(id), c.stop(id).MachineCrash(0)
			restarts = append(restarts, func() {
				if c.start(id, e); c.replicaIDs(id) != before {
					t.Errorf("safety violation: store %v has lost its log", id)
				}
			})
		}
		for _, restart := range restarts {
			restart()
		}
		for i := range writes {
			if got := c.ask(1, getCall(fmt.Sprint(i))).GetGet().GetValue(); string(got) != value {
				t.Fatalf("safety violation: key %d has %d bytes", i, len(got))
			}
		}
		for _, s := range c.stores {
			c.eventually("the log is within its budget", func() bool {
				c.write(1)
				return s.LogBytes() <= uint64(c.retain)
			})
		}
	})
}
