package pd

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
)

// completeSuccessions removes the stores whose address another store has taken, once no shard needs them (R75). They
// are marked as replaced. If a process later starts on the directory of such a store, it sets the files aside and
// joins as a new store (R48).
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
