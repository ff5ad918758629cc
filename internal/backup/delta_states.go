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

	"github.com/miruvor/miruvor/internal/backup/replay"
	"github.com/miruvor/miruvor/internal/bulk"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// deltaStates yields the whole state of each key that a delta neither deletes nor edits in place, in no order.
type deltaStates struct {
	delta *Delta
	from  Location
	to    *restoration
	// certain says that the cluster has exactly the delta before.
	hasPrevious bool
	// held are the collections that the cluster has, and whose edits are still to be applied.
	held map[string]bool
	// edited holds the collections that the delta has only an edit of, as they will be.
	edited recordSpool
}

// prepare fills held, and takes the other edited collections from the chain.
func (s *deltaStates) prepare(ctx context.Context) error {
	unknown := map[string]bool{}
	var edits []*kvpb.Record
	for r, err := range s.delta.records(ctx) {
		if err != nil {
			return err
		}
		if r.Edit == nil || hasExpired(r) {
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
			if a.Found { // it may have expired here before the delta renewed it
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

// eachHeld passes on the pieces of each held collection's edit once, although several batches may have it.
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

// editInPlace leaves the collections in held that must be rewritten. It applies small edits concurrently.
func (s *deltaStates) editInPlace(ctx context.Context, editor Editor) error {
	group, reading := errgroup.WithContext(ctx)
	group.SetLimit(batchesInflight)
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
			if err == nil || *rewrite || hasExpired(r) {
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

// editCopies adds the held collections to edited.
func (s *deltaStates) editCopies(ctx context.Context) error {
	var elements elementSpool
	defer elements.close()
	var state keyState
	return s.eachHeld(ctx, func(r *kvpb.Record) error {
		if keysIn(r) > 0 {
			state = keyState{elements: &elements}
		}
		if err := state.accept(r); err != nil || !extentOf(r).Last || hasExpired(r) {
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

// rebuild takes collections from the chain. It reads to the end, where the last checksum is compared.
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
	if _, found := point.olderBase(); found { // it can replace a damaged base only before records are taken
		if err := point.verify(ctx, new(bulk.Progress), new(bulk.Probes)); err != nil {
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
		isEdit := false // holds for all pieces of a key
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

// recordSpool is a temporary file of records. It holds only one of them in memory.
type recordSpool struct {
	spool *bulk.Spool // nil before the first record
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

// records yields them in the order in which they were added, and stops at the first error.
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
