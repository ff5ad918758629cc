package store

import (
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/metapb"
)

// S21: a store derives a child's record from the entry that ends the parent, without the placement
// driver.
func TestAChildBeginsWithTheNewestLossOfItsParent(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newSplitter(t, func(*Config) {})
		x.parent.Formation = &metapb.Formation{Generation: 1, Loss: "the power failed"}
		x.prepare()
		x.copy(1, 2, 3)
		for _, child := range x.end(1, 2, 3) {
			x.eventually("the child runs", func() bool { return isRunning(x.replica(1, child.Id)) })
			x.stores[1].update(ident.ShardID(child.Id), func(l *lifecycle) {
				if f := l.running.row.Formation; f.NewestLoss() != 1 {
					t.Errorf("shard %d begins with %v", child.Id, f)
				}
			})
		}
	})
}
