package store

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// Three shards lie in the oldest file, which has to go. While one of them is copied
// all of them wait.
func TestFileIsFreedWithoutCopyingLargeLogs(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const idle, little, busy = 1, 2, 3
		a := newSingleStore(t, 3, 66<<20, 8<<20)
		w := a.workers[0]
		a.put(idle, "idle", 2<<20)
		a.put(little, "little", 1000)
		a.runUntilIdle()
		kept, first := w.byShard[little-1].raft.LogBase(), w.logs.writer.Span().Oldest
		for i := 0; w.logs.writer.Span().Oldest == first; i++ {
			if i == 100 {
				t.Fatal("the oldest file is never freed")
			}
			a.put(busy, fmt.Sprint("busy", i), 1<<20)
			a.runUntilIdle()
			a.driver.Sync()
		}
		if left := w.byShard[idle-1].raft.LogBytes(); left > a.config.TurnBytes {
			t.Errorf("the large log still has %d bytes", left)
		}
		if base := w.byShard[little-1].raft.LogBase(); base != kept {
			t.Errorf("the little log was cut at %d, and copying it costs nothing", base)
		}
	})
}

// A log that used the whole budget must still fit after a restart with more workers or a
// smaller budget.
func TestLongLogResumesWithASmallerBudget(t *testing.T) {
	for _, now := range []struct {
		name           string
		workers        int
		retain, budget int64
	}{
		{"more workers", 6, 48 << 20, 108 << 20},
		{"less to keep", 1, 8 << 20, 28 << 20},
	} {
		t.Run(now.name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				c := newClusterWith(t, 1, func(c *cluster) { c.workers, c.retain, c.budgetBytes = 1, 48<<20, 108<<20 })
				for i := range 50 {
					c.ask(1, putCall(fmt.Sprint("key", i), strings.Repeat("v", 1<<20)))
				}
				c.workers, c.retain, c.budgetBytes = now.workers, now.retain, now.budget
				for id := ident.StoreID(1); id <= 3; id++ {
					c.restart(id)
				}
				c.ask(1, putCall("later", "v"))
			})
		})
	}
}

// A full store is repeatedly asked for another replica. The attempts must not pin log files.
func TestFailedCreationLeavesNothingInTheLog(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := newSingleStore(t, 1, 66<<20, 8<<20)
		for err := error(nil); !errors.Is(err, engine.ErrSpaceLimit); {
			_, err = a.config.Engine.CreateSpace()
		}
		w := a.workers[0]
		<-a.change // the first shard
		for i, first := 0, w.logs.writer.Span().Oldest; w.logs.writer.Span().Oldest == first; i++ {
			if i == 100 {
				t.Fatal("the oldest file is never freed")
			}
			a.Execute(&pdpb.Order{
				Shard: &metapb.Shard{Id: 2, Version: 1, Generation: 1, Stores: []uint64{1, 2}},
				Step:  &pdpb.Order_Create{Create: &pdpb.Create{}},
			})
			a.put(1, fmt.Sprint("key", i), 1<<20)
			a.runUntilIdle()
			a.driver.Sync()
			select {
			case <-a.change:
				t.Fatal("it reports at once, and would get the same instruction again at once")
			default:
			}
		}
	})
}
