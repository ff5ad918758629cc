package backup

import (
	"cmp"
	"context"
	"fmt"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// writeBatch restores a batch of records, each of which holds a string or a whole small collection.
func (r *restoration) writeBatch(ctx context.Context, batch []*kvpb.Record) error {
	strings, collections := splitByKind(batch)
	if len(strings) > 0 {
		if err := r.write(ctx, strings); err != nil {
			return err
		}
	}
	return r.writeSmall(ctx, collections)
}

func splitByKind(records []*kvpb.Record) (strings, collections []*kvpb.Record) {
	for _, record := range records {
		if isPiece(record) {
			collections = append(collections, record)
		} else {
			strings = append(strings, record)
		}
	}
	return strings, collections
}

// writeSmall restores collections that each fit into one record, and counts them as written, expired or already
// existing.
func (r *restoration) writeSmall(ctx context.Context, records []*kvpb.Record) error {
	loads := make([]bulk.WholeLoad, len(records))
	for i, record := range records {
		loads[i] = bulk.WholeLoad{CollectionLoad: r.newLoad(record), Piece: pieceOf(record)}
	}
	err := bulk.LoadAll(ctx, loads)
	var kept []*kvpb.Record
	for i, load := range loads {
		if load.Outcome == bulk.Unfinished {
			r.countUnfinished(load.CollectionLoad)
			continue
		}
		r.progress(records[i])
		err = cmp.Or(err, r.countOutcome(load.CollectionLoad))
		if load.Outcome == bulk.Kept {
			kept = append(kept, records[i])
		}
	}
	if err != nil {
		return err
	}
	return r.compareKept(ctx, kept)
}

// largeCollection is the progress within a collection of several pieces. The goroutine that reads them owns it.
type largeCollection struct {
	load *bulk.CollectionLoad
	// exists is what a survey has found at the first piece.
	exists bool
	// digest covers the pieces so far, if they are to be compared with an existing key.
	digest bulk.Digest
}

// writeLarge restores the next piece of a large collection.
func (r *restoration) writeLarge(ctx context.Context, large *largeCollection, record *kvpb.Record) error {
	if keysIn(record) > 0 {
		large.load = r.newLoad(record)
	}
	if err := r.addPiece(ctx, large.load, record); err != nil || large.load.Outcome != bulk.Kept {
		return err
	}
	return r.compareKeptPiece(ctx, large, record)
}

// surveyLarge checks whether a large collection from the backup already exists in the cluster. It writes nothing. It
// is called for each of the collection's records, but looks up the key only for the first record.
func (r *restoration) surveyLarge(ctx context.Context, large *largeCollection, record *kvpb.Record) error {
	switch {
	case keysIn(record) == 0:
	case r.hasExpired(record):
		r.expired.Add(1)
		large.exists = false
	default:
		existing, err := r.countExisting(ctx, []*kvpb.Record{record})
		if err != nil {
			return err
		}
		large.exists = len(existing) > 0
	}
	r.progress(record)
	if !large.exists {
		return nil
	}
	return r.compareKeptPiece(ctx, large, record)
}

func (r *restoration) newLoad(record *kvpb.Record) *bulk.CollectionLoad {
	load := &bulk.CollectionLoad{To: r.to, Key: record.Key, KeepExisting: r.options.Existing != Overwrite, Options: r.retries(), Done: r.done}
	if record.ExpiryMs != 0 {
		load.Expiry, load.ClockLead = expiryOf(record), r.options.ClockLead
	}
	return load
}

// addPiece restores the next record of a large collection. It adds the collection to the restore's statistics once,
// as soon as the outcome is known.
func (r *restoration) addPiece(ctx context.Context, load *bulk.CollectionLoad, record *kvpb.Record) error {
	counted := load.Outcome != bulk.Unfinished
	if err := load.Add(ctx, pieceOf(record)); err != nil {
		return err
	}
	r.progress(record)
	if counted {
		return nil
	}
	return r.countOutcome(load)
}

// countOutcome counts a restored collection as written, expired or already existing. An existing key is an error if
// RestoreOptions.Existing is set to Fail.
func (r *restoration) countOutcome(load *bulk.CollectionLoad) error {
	switch {
	case load.Outcome == bulk.Written:
		r.written.Add(1)
	case load.Outcome == bulk.Expired:
		r.expired.Add(1)
	case load.Outcome == bulk.Kept && r.options.Existing == Fail:
		return fmt.Errorf("%w, %q, written by another client during the restore", ErrConflict, load.Key)
	case load.Outcome == bulk.Kept:
		r.existing.Add(1)
	}
	return nil
}

// countUnfinished counts a collection's outcome as unknown if the restore may have written some of its elements, but
// has not finished it.
func (r *restoration) countUnfinished(load *bulk.CollectionLoad) {
	if load != nil && load.Touched && load.Outcome == bulk.Unfinished {
		r.unknown.Add(1)
	}
}

// findExisting reports for each record whether its key exists in the cluster. There is one exception. If the record
// is a collection, and an earlier restore or import has left that collection incomplete, the key counts as absent so
// that it is replaced.
func (r *restoration) findExisting(ctx context.Context, batch []*kvpb.Record) ([]bool, error) {
	answers, err := r.readKeys(ctx, batch, client.OmitValue())
	if err != nil {
		return nil, err
	}
	exists := make([]bool, len(batch))
	var collections [][]byte
	var places []int
	for i, a := range answers {
		exists[i] = a.Found
		if a.Found && a.Record.Type != client.TypeString && isPiece(batch[i]) {
			collections = append(collections, batch[i].Key)
			places = append(places, i)
		}
	}
	held, err := bulk.InspectAll(ctx, r.to, collections, r.retries(), r.done)
	for i, h := range held {
		exists[places[i]] = h.Found && !h.HalfLoaded()
	}
	return exists, err
}
