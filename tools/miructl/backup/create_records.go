package backup

import (
	"bytes"
	"context"
	"iter"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// CreateFrom is like Create, but takes records that do not come from a serving cluster, such as the data of a replica
// that a store has set aside. The records must ascend by key, with each collection given as its pieces. A collection
// whose last pieces are missing ends with the elements that it has. The options that select keys or ask for a cut
// have no effect.
func CreateFrom(ctx context.Context, records iter.Seq2[*kvpb.Record, error], to Location, o Options, done *bulk.Progress) (Manifest, error) {
	return createWith(ctx, to, o, done, func(c *creation) error {
		// Each record is held back until the next record arrives, which shows whether the key has further pieces.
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

// writeBefore writes the first of two consecutive records, unless it is nil. If that record is a piece of a
// collection, and the second record does not continue the collection, writeBefore marks the piece as the last.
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
