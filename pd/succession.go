package pd

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
)

// completeSuccessions finishes the replacement of old stores by their successors. A successor is a new store that has
// taken over an old store's address. Once no shard needs the old store, it is marked as removed and replaced (R75).
// If a process later starts on the old store's data directory, it moves the files aside and joins as a new store
// (R48).
func (c *coordinator) completeSuccessions(ctx context.Context) error {
	var completed []ident.StoreID
	c.withView(func(v *cluster.View) { completed = v.CompletedSuccessions(time.Now()) })
	for _, id := range completed {
		c.log.Info("removing a store whose successor has taken its place", "store", id)
		err := c.changeStore(ctx, id, func(record *metapb.Store) error {
			record.State = metapb.StoreState_STORE_STATE_REMOVED
			record.Replaced = true
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
