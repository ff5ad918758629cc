package backup

import (
	"context"
	"iter"

	"github.com/miruvor/miruvor/internal/bulk"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// CreateFrom is Create for records that do not come from a serving cluster, such as those of a kept copy.
// They must ascend by key, with each collection as its pieces. The options that select keys or ask for a
// cut have no effect.
func CreateFrom(ctx context.Context, records iter.Seq2[*kvpb.Record, error], to Location, o Options, done *bulk.Progress) (Manifest, error) {
	return createWith(ctx, to, o, done, func(c *creation) error {
		for r, err := range records {
			if err != nil {
				return err
			}
			if err := c.writeRecord(ctx, r); err != nil {
				return err
			}
		}
		return nil
	})
}
