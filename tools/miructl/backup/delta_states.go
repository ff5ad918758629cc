package backup

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/backup/replay"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// deltaStates supplies the records to write when one incremental backup is applied to a cluster. It yields the
// complete new value of each changed key, in no particular order. It omits deleted keys, and collections that are
// updated element by element.
type deltaStates struct {
	delta *Delta
	from  Location
	to    *restoration
	// hasPrevious is true if the cluster holds exactly the state of the previous incremental backup. Only then can
	// insertions and removals be applied to the cluster's collections.
	hasPrevious bool
	// For a large collection, an incremental backup may store only insertions and removals. The set "held" has the
	// keys of such collections that exist in the cluster and have not been updated yet.
	held map[string]bool
	// edited holds the complete new contents of the collections that must be rewritten, because they could not be
	// updated element by element.
	edited recordSpool
}

// prepare handles the collections for which the incremental backup has only changes, not the whole value. If the
// cluster holds the value to which the changes apply, prepare adds the key to s.held. Otherwise it rebuilds the
// collection from the backup files.
func (s *deltaStates) prepare(ctx context.Context) error {
	unknown := map[string]bool{}
	var edits []*kvpb.Record
	for r, err := range s.delta.records(ctx) {
		if err != nil {
			return err
		}
		if r.Edit == nil || s.to.hasExpired(r) {
			continue
		}
		unknown[string(r.Key)] = true
		if s.hasPrevious {
			edits = append(edits, &kvpb.Record{Key: r.Key})
		}
	}
	s.held = map[string]bool{}
	for batch := range slices.Chunk(edits, batchRecords) {
		answers, err := s.to.readKeys(ctx, batch, client.OmitValue())
		if err != nil {
			return err
		}
		for i, a := range answers {
			// If the collection exists in the cluster, the backup's insertions and removals can be applied to it.
			// Otherwise it stays in the set "unknown", and is rebuilt from the backup files below. A collection can
			// be missing because it expired here before a backup extended its TTL.
			if a.Found {
				s.held[string(batch[i].Key)] = true
				delete(unknown, string(batch[i].Key))
			}
		}
	}
	if len(unknown) == 0 {
		return nil
	}
	return s.rebuild(ctx, unknown)
}

// eachHeld passes the incremental backup's records to the callback, but only for the keys in s.held. If the backup
// contains a key more than once, the duplicates are skipped.
func (s *deltaStates) eachHeld(ctx context.Context, visit func(*kvpb.Record) error) error {
	if len(s.held) == 0 {
		return nil
	}
	left := maps.Clone(s.held)
	for r, err := range s.delta.records(ctx) {
		if err == nil && left[string(r.Key)] {
			left[string(r.Key)] = !extentOf(r).Last
			err = visit(r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// editInPlace applies the incremental backup to the cluster's collections, by inserting and removing single elements.
// Small changes run concurrently.
//
// s.held lists the collections that still need their changes, and editInPlace removes each one that it has updated.
// The caller must rewrite the remaining collections as a whole.
func (s *deltaStates) editInPlace(ctx context.Context, editor Editor) error {
	group, reading := errgroup.WithContext(ctx)
	group.SetLimit(bulk.WidthFor(0))
	rewrites := map[string]*bool{}
	var next *inPlaceEdit
	err := s.eachHeld(reading, func(r *kvpb.Record) error {
		if keysIn(r) > 0 {
			next = &inPlaceEdit{to: editor, retry: s.to.retry}
		}
		if err := next.add(r); err != nil || !extentOf(r).Last {
			return err
		}
		e, rewrite := next, new(bool)
		rewrites[string(r.Key)] = rewrite
		apply := func() error {
			err := e.apply(ctx)
			*rewrite = errors.Is(err, replay.ErrRewrite)
			if err == nil || *rewrite || s.to.hasExpired(r) {
				return nil
			}
			return fmt.Errorf("edit key %q: %w", r.Key, err)
		}
		if e.bytes > batchBytes {
			return apply()
		}
		group.Go(apply)
		return nil
	})
	if err := cmp.Or(group.Wait(), err); err != nil {
		return err
	}
	maps.DeleteFunc(s.held, func(key string, _ bool) bool { return !*rewrites[key] })
	return nil
}

// editCopies computes the new contents of the collections that must be rewritten as a whole (s.held). It reads each
// from the cluster, applies the backup's insertions and removals locally, and adds the result to s.edited.
func (s *deltaStates) editCopies(ctx context.Context) error {
	var elements elementSpool
	defer elements.close()
	var state keyState
	return s.eachHeld(ctx, func(r *kvpb.Record) error {
		if keysIn(r) > 0 {
			state = keyState{elements: &elements}
		}
		if err := state.accept(r); err != nil || !extentOf(r).Last || s.to.hasExpired(r) {
			return err
		}
		return s.editCopy(ctx, r.Key, &state)
	})
}

func (s *deltaStates) editCopy(ctx context.Context, key []byte, state *keyState) error {
	var former recordSpool
	defer former.close()
	whole := false
	for p, err := range s.to.to.Dump(ctx, key, client.Source{}) {
		if err == nil {
			err = former.add(recordOfPiece(key, p))
		}
		if err != nil {
			return fmt.Errorf("read key %q: %w", key, err)
		}
		whole = p.Last
	}
	if !whole {
		return fmt.Errorf("edit key %q: %w", key, errEditLost)
	}
	pieces := newCursor(former.records())
	defer pieces.stop()
	return state.emit(func() (*kvpb.Record, error) {
		if pieces.record == nil {
			return nil, pieces.err
		}
		return pieces.pop(), nil
	}, s.edited.add)
}

// rebuild computes the new values of the given collections from the full and incremental backups, and stores them in
// s.edited. It reads the backup files to the end, even after it has found all keys. Stopping early would skip the
// verification of a file's checksum.
func (s *deltaStates) rebuild(ctx context.Context, keys map[string]bool) error {
	chains, err := ReadChains(ctx, s.from, s.delta.identities)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(chains, func(c *Chain) bool { return c.has(s.delta.link) })
	if i < 0 {
		return fmt.Errorf("%w: %s no longer holds delta %d", ErrChainEnded, s.from, s.delta.Number)
	}
	point, err := chains[i].Point(ctx, s.delta.Number)
	if err != nil {
		return err
	}
	defer point.Close()
	// If there is an older full backup to fall back on, verify the files first. point.verify switches to the older
	// full backup if the newer one is corrupt. The switch must happen before the loop below starts to collect
	// records.
	if _, found := point.olderBase(); found {
		if err := point.verify(ctx, new(bulk.Progress), func(*kvpb.Record) {}); err != nil {
			return err
		}
	}
	for r, err := range point.records(ctx) {
		if err == nil && keys[string(r.Key)] {
			err = s.edited.add(r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *deltaStates) records(ctx context.Context) iter.Seq2[*kvpb.Record, error] {
	return func(yield func(*kvpb.Record, error) bool) {
		isEdit := false // true if the current key's records hold only changes, not its whole value
		for r, err := range s.delta.records(ctx) {
			if err != nil {
				yield(nil, err)
				return
			}
			if keysIn(r) > 0 {
				isEdit = r.Edit != nil
			}
			if !isEdit && !r.Deleted && !yield(r, nil) {
				return
			}
		}
		s.edited.records()(yield)
	}
}

// recordSpool is a temporary file of records. It holds only one record in memory at a time.
type recordSpool struct {
	// spool is the file. It is nil until the first record is added.
	spool *bulk.Spool
}

func (s *recordSpool) add(r *kvpb.Record) (err error) {
	if s.spool == nil {
		if s.spool, err = bulk.NewSpool(); err != nil {
			return tempError(err)
		}
	}
	body, err := r.MarshalVT()
	if err != nil {
		return err
	}
	return tempError(writeFrame(s.spool, body))
}

// records yields the records in the order in which they were added, and stops at the first error.
func (s *recordSpool) records() iter.Seq2[*kvpb.Record, error] {
	return func(yield func(*kvpb.Record, error) bool) {
		if s.spool == nil {
			return
		}
		run := sortedRun{from: bufio.NewReader(io.NewSectionReader(s.spool, 0, s.spool.End))}
		err := s.spool.Flush()
		for err == nil {
			err = run.advance()
			if err == nil && !yield(run.record, nil) {
				return
			}
		}
		if !errors.Is(err, io.EOF) {
			yield(nil, tempError(err))
		}
	}
}

func (s *recordSpool) close() {
	if s.spool != nil {
		s.spool.Close()
	}
}
