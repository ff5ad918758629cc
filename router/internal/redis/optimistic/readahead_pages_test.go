package optimistic

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// withSpreadKeys returns a cluster with the keys a0 to a99, and a function that reads a0 to a119.
func withSpreadKeys(t *testing.T) (*cluster, func(*Tx) error) {
	c := newCluster(t)
	for i := range 100 {
		c.data.Put(fmt.Sprint("a", i), "data")
	}
	return c, func(tx *Tx) error { return getEach(tx, "a", 120) }
}

func TestAJobThatReadsPagesOfAllShardsRunsAgainOnlyIfItsKeysHaveChanged(t *testing.T) {
	for changed, wantRuns := range map[string]int{"a77": 2, "a110": 2, "a77:between": 1, "b": 1} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			c, read := withSpreadKeys(t)
			runs := 0
			err := <-c.start("a0", duringFirstRun(read, &runs, func() { c.data.Put(changed, "new") }))
			if err != nil || runs != wantRuns || len(c.reads) > 35*runs {
				t.Errorf("%s: %v after %d runs and %d gets", changed, err, runs, len(c.reads))
			}
		})
	}
}

func TestAShardThatOnlyAPageNeedsFailsNoJob(t *testing.T) {
	for _, answers := range []bool{true, false} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			c, read := withSpreadKeys(t)
			start, scans := c.config.Start, 0
			c.config.RetryTime = 5 * time.Second
			c.config.Start = func(r *kvpb.Request, o transact.Options, respond func(*kvpb.Response)) {
				if r.GetScanPage() == nil {
					start(r, o, respond)
					return
				}
				scans++
				if answers {
					respond(failure(kvpb.Reason_REASON_NO_QUORUM, 'b').Response)
				}
			}
			if err := <-c.start("a0", read); err != nil || scans != 2 {
				t.Errorf("the shard answers: %v; %v after %d scans", answers, err, scans)
			}
		})
	}
}

func TestPagesOfAllShardsGiveWayToTheJobsOwnMemory(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const memory = 8 << 20
		c, read := withSpreadKeys(t)
		c.config.Budget.Max = memory
		for i := range 100 {
			c.data.Put(fmt.Sprint("b", i), strings.Repeat("x", 50<<10))
		}
		held := 0
		err := <-c.start("a0", func(tx *Tx) error {
			if err := read(tx); err != nil {
				return err
			}
			held = max(held, tx.held)
			return tx.reserve(memory - memory/32)
		})
		synctest.Wait()
		if err != nil || held < memory/16 || held > memory/4 || c.config.Budget.Used() != 0 {
			t.Errorf("%v; the Tx has held %d bytes, and %d are not released", err, held, c.config.Budget.Used())
		}
	})
}
