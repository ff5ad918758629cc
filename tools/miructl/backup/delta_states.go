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

// deltaStates is the recordSource from which an Applier writes one delta. It yields the complete new state of each key
// that the delta neither deletes nor edits in place, in no particular order.
type deltaStates struct {
	delta *Delta
	from  Location
	to    *restoration
	// hasPrevious says that the cluster holds exactly the state of the previous delta, so edits can be applied to its
	// collections.
	hasPrevious bool
	// held has the keys of the collections that the cluster holds and whose edits are not applied yet.
	held map[string]bool
	// edited holds the complete new state of the collections that could not be edited in place.
	edited recordSpool
}

// prepare decides for each edited collection where its former state comes from. If the cluster has the former state,
// prepare adds the key to s.held. It rebuilds the other collections from the chain.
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
			// The key can be absent, because it may have expired in this cluster before the delta that extends its
			// TTL arrived.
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

// eachHeld passes each piece of the edits whose keys are in s.held to the callback. It visits an edit once, although
// several batches may contain that edit.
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

// editInPlace applies the edits of the collections in s.held directly in the cluster. Small edits run concurrently.
// Afterwards s.held has only the collections that must be rewritten.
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

// editCopies reads each collection in s.held from the cluster, applies its edit to that copy, and adds the result to
// s.edited.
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

// rebuild reads the new state of the given collections from the chain into s.edited. It reads on after the last of
// these keys, because a file's checksum is compared only at the end of the file.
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
	if _, found := point.olderBase(); found { // a point can fall back to an older base only before its records are read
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
		isEdit := false // the same for all pieces of a key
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
