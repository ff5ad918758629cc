package etcd_test

import (
	"sync"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
)

// A member stalls only if the snapshot overtakes its first proposal, so several join.
func TestMembersJoinAnIdleClusterByASnapshot(t *testing.T) {
	slowtest.Skip(t)
	t.Parallel()
	configs := listed(t, 5)
	for i := range configs {
		configs[i].InitialCluster = ""
	}
	first := startAll(t, configs[0])[0]
	var writers sync.WaitGroup
	for range 100 {
		writers.Go(func() {
			for range 60 { // etcd keeps 5,000 entries for slow members
				if _, err := first.Client().Put(t.Context(), "key", "value"); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	writers.Wait()
	for _, c := range configs[1:] {
		c.Join = []string{configs[0].ClientAddr}
		startAll(t, c)
	}
}
