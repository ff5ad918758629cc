package store

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

// Only a tick tells a leader what all members have, so shard 2 stands for one whose follower lags.
func TestFullLogsFirstDropWhatAllMembersHave(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := newSingleStore(t, 2, 512<<20, 1<<20)
		write := func(shard, puts int) {
			for i := range puts {
				a.put(shard, fmt.Sprint(i), 100<<10)
				a.runUntilIdle()
			}
		}
		write(1, 5)
		a.tick()
		a.runUntilIdle()
		write(2, 7)
		a.syncState()
		a.runUntilIdle()
		w := a.workers[0]
		if all, needed := w.logBytes(), w.replicas[2].raft.LogBytes(); all > 1<<20 || needed < 700<<10 {
			t.Errorf("the logs hold %d bytes, %d of them for the follower", all, needed)
		}
	})
}
