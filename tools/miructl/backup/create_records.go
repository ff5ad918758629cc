package backup

import (
	"bytes"
	"context"
	"iter"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// CreateFrom is Create for records that do not come from a serving cluster, such as those of a kept copy.
// They must ascend by key, with each collection as its pieces. A collection whose last pieces are missing
// ends with the elements that it has. The options that select keys or ask for a cut have no effect.
func CreateFrom(ctx context.Context, records iter.Seq2[*kvpb.Record, error], to Location, o Options, done *bulk.Progress) (Manifest, error) {
	return createWith(ctx, to, o, done, func(c *creation) error {
		// Each record is held back until the next one shows whether it is the last of its key.
		var held *kvpb.Record
		for r, err := range records {
			if err != nil {
				return err
			}
			if err := c.writeBefore(ctx, held, r); err != nil {
				return err
			}
			held = r
		}
		return c.writeBefore(ctx, held, nil)
	})
}

// writeBefore writes r, unless r is nil. If r is a piece of a collection, and the next record does not continue that
// collection, it marks r as the last piece.
func (c *creation) writeBefore(ctx context.Context, r, next *kvpb.Record) error {
	if r == nil {
		return nil
	}
	if !extentOf(r).Last && !bytes.Equal(r.Key, next.GetKey()) {
		p := pieceOf(r)
		p.Last = true
		r.Value = bulk.AppendPiece(nil, p)
	}
	return c.writeRecord(ctx, r)
}
