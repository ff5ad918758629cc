package backup

import (
	"cmp"
	"context"
	"fmt"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// writeBatch writes a batch of strings and of collections that have a single piece.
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

// writeSmall loads collections that have a single piece, and counts their outcomes.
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

// writeLarge writes one piece of a collection that has several pieces. It runs on the goroutine that reads the
// backup, so the pieces stay in order, and only one piece is in memory.
func (r *restoration) writeLarge(ctx context.Context, record *kvpb.Record) error {
	if keysIn(record) > 0 {
		r.large = r.newLoad(record)
	}
	if err := r.addPiece(ctx, r.large, record); err != nil || r.large.Outcome != bulk.Kept {
		return err
	}
	return r.compareKeptPiece(ctx, record)
}

// surveyLarge does the work of the method survey for a collection that has several pieces, and is called for each
// piece. At the first piece it checks whether the cluster already holds the key.
func (r *restoration) surveyLarge(ctx context.Context, record *kvpb.Record) error {
	switch {
	case keysIn(record) == 0:
	case hasExpired(record):
		r.expired.Add(1)
		r.largeExists = false
	default:
		existing, err := r.countExisting(ctx, []*kvpb.Record{record})
		if err != nil {
			return err
		}
		r.largeExists = len(existing) > 0
	}
	r.progress(record)
	if !r.largeExists {
		return nil
	}
	return r.compareKeptPiece(ctx, record)
}

func (r *restoration) newLoad(record *kvpb.Record) *bulk.CollectionLoad {
	load := &bulk.CollectionLoad{To: r.to, Key: record.Key, KeepExisting: r.options.Existing != Overwrite, Options: r.retries(), Done: r.done}
	if record.ExpiryMs != 0 {
		load.Expiry = expiryOf(record)
	}
	return load
}

// addPiece writes the next piece of a collection that is being restored. It counts the collection once, as soon as
// the outcome is known.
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

// countOutcome counts the outcome of a collection's load. It fails if the key existed and the option Existing is
// Fail.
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

// countUnfinished counts a load as unknown if it may have written some pieces and has not finished.
func (r *restoration) countUnfinished(load *bulk.CollectionLoad) {
	if load != nil && load.Touched && load.Outcome == bulk.Unfinished {
		r.unknown.Add(1)
	}
}

// findExisting reports for each record whether the cluster holds its key. A half-loaded collection counts as absent if
// the backup has a collection to replace it with.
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
