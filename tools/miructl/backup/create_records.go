package backup

import (
	"bytes"
	"context"
	"iter"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// CreateFrom writes a full backup of the given records, instead of scanning a cluster. It ignores the options that
// select keys or ask for a cut.
//
// The records must ascend by key. A collection may span several records. If its last records are missing, the backup
// holds the shortened collection.
func CreateFrom(ctx context.Context, records iter.Seq2[*kvpb.Record, error], to Location, o Options, done *bulk.Progress) (Manifest, error) {
	return createWith(ctx, to, o, done, func(c *creation) error {
		// Write each record only when the next one has arrived. Only then is it known whether the record is the last
		// of its key.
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

// writeBefore writes the record r, unless r is nil. The argument "next" is the record that follows r in the input.
// The input may lack the last records of a collection. So if the next record has another key, writeBefore marks r as
// the end of its collection.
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
