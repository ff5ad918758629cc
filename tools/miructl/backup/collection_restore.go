package backup

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// loadsInflight bounds the collections of one batch that are written at a time.
const loadsInflight = 16

// writeBatch writes strings and collections of one piece.
func (r *restoration) writeBatch(ctx context.Context, batch []*kvpb.Record) error {
	var strings []*kvpb.Record
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(loadsInflight)
	for _, record := range batch {
		switch {
		case !isPiece(record):
			strings = append(strings, record)
		case ctx.Err() == nil:
			group.Go(func() error {
				load := r.newLoad(record)
				defer r.countUnfinished(load)
				return r.addPiece(ctx, load, record)
			})
		}
	}
	group.Go(func() error {
		if len(strings) == 0 {
			return ctx.Err()
		}
		return r.write(ctx, strings)
	})
	return group.Wait()
}

// writeLarge writes a piece of a collection that has several. The reader of the backup calls it, so
// the pieces stay in order, and only one is in memory.
func (r *restoration) writeLarge(ctx context.Context, record *kvpb.Record) error {
	if keysIn(record) > 0 {
		r.large = r.newLoad(record)
	}
	return r.addPiece(ctx, r.large, record)
}

// surveyLarge looks for the key at its first piece.
func (r *restoration) surveyLarge(ctx context.Context, record *kvpb.Record) error {
	switch {
	case keysIn(record) == 0:
	case hasExpired(record):
		r.expired.Add(1)
	default:
		return r.survey(ctx, []*kvpb.Record{record})
	}
	r.progress(record)
	return nil
}

func (r *restoration) newLoad(record *kvpb.Record) *bulk.CollectionLoad {
	load := &bulk.CollectionLoad{To: r.to, Key: record.Key, KeepExisting: r.options.Existing != Overwrite, Options: r.retries(), Done: r.done}
	if record.ExpiryMs != 0 {
		load.Expiry = expiryOf(record)
	}
	return load
}

// addPiece counts the collection as soon as its outcome is known.
func (r *restoration) addPiece(ctx context.Context, load *bulk.CollectionLoad, record *kvpb.Record) error {
	counted := load.Outcome != bulk.Unfinished
	if err := load.Add(ctx, pieceOf(record)); err != nil {
		return err
	}
	r.progress(record)
	switch {
	case counted:
	case load.Outcome == bulk.Written:
		r.written.Add(1)
	case load.Outcome == bulk.Expired:
		r.expired.Add(1)
	case load.Outcome == bulk.Kept && r.options.Existing == Fail:
		return fmt.Errorf("%w, %q, written by another client during the restore", ErrConflict, record.Key)
	case load.Outcome == bulk.Kept:
		r.existing.Add(1)
	}
	return nil
}

func (r *restoration) countUnfinished(load *bulk.CollectionLoad) {
	if load != nil && load.Touched && load.Outcome == bulk.Unfinished {
		r.unknown.Add(1)
	}
}

// holds reports whether a key that was found counts as existing. A half-loaded collection does not,
// if the backup has a collection to replace it with.
func (r *restoration) holds(ctx context.Context, a client.Answer, record *kvpb.Record) (bool, error) {
	if !a.Found || a.Record.Type == client.TypeString || !isPiece(record) {
		return a.Found, nil
	}
	held, err := bulk.Retry(ctx, r.retries(), r.done, func() (bulk.Held, error) { return bulk.Inspect(ctx, r.to, record.Key) })
	if err != nil {
		return false, fmt.Errorf("read key %q: %w", record.Key, err)
	}
	return held.Found && !held.HalfLoaded(), nil
}
