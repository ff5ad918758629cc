package pd

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
)

// completeSuccessions removes each old store that has a successor, once no shard needs the old store (R75). A
// successor is a new store that has taken over the old store's address.
//
// The old store's record also gets the flag Replaced. If that store is ever started again, the flag makes it move its
// files aside and join as a new store (R48).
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
