package backup

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// DeltaSink is what an Applier asks of a cluster.
type DeltaSink interface {
	Sink
	BatchWrite(ctx context.Context, ops ...client.Op) ([]client.Outcome, error)
}

// Applier writes deltas to a cluster that nothing else writes. The cluster must hold the state of the delta
// before, or that and a part of the same delta, so an Apply that has failed or was killed can be repeated.
//
// An edit of a large collection must be applied exactly once. The applier reads the collection from the
// cluster, edits it, and loads it again. If it cannot know what the cluster has, in its first delta and after
// a failure, it takes the collection from the chain instead, which reads a whole base.
type Applier struct {
	To DeltaSink
	// From is the location of the chain.
	From Location
	// Patience is how long to try again with one batch. Default 1 min.
	Patience time.Duration

	applied Link // the last delta, unless another was begun after it
}

// Apply verifies a delta, and then writes it.
func (a *Applier) Apply(ctx context.Context, d *Delta, done *bulk.Progress) error {
	if err := d.Verify(ctx); err != nil {
		return err
	}
	certain := a.applied == d.Previous
	a.applied = Link{}
	r := &restoration{to: a.To, done: done, options: RestoreOptions{Existing: Overwrite, Patience: a.Patience}.withDefaults()}
	states := &deltaStates{delta: d, from: a.From, cluster: a.To, certain: certain, rebuilt: map[string]bool{}}
	if err := r.batches(ctx, states, r.writeBatch, r.writeLarge); err != nil {
		return err
	}
	if err := a.deleteAbsent(ctx, r, d); err != nil {
		return err
	}
	a.applied = d.link
	return nil
}

// deleteAbsent deletes the keys that the delta deletes, and those that have expired by now. It comes last,
// because the writes pass over an expired record, and would leave the value before it.
func (a *Applier) deleteAbsent(ctx context.Context, r *restoration, d *Delta) error {
	var ops []client.Op
	for record, err := range d.records(ctx) {
		if err != nil {
			return err
		}
		if !record.Deleted && !hasExpired(record) || keysIn(record) == 0 {
			continue
		}
		ops = append(ops, client.DeleteOp(record.Key))
		if len(ops) < batchRecords {
			continue
		}
		if err := a.delete(ctx, r, ops); err != nil {
			return err
		}
		ops = nil
	}
	return a.delete(ctx, r, ops)
}

func (a *Applier) delete(ctx context.Context, r *restoration, ops []client.Op) error {
	if len(ops) == 0 {
		return nil
	}
	return r.retry(ctx, func(ctx context.Context) error {
		outcomes, err := a.To.BatchWrite(ctx, ops...)
		for _, o := range outcomes {
			if o.Err != nil {
				err = worse(err, o.Err)
			}
		}
		return err
	})
}

// deltaStates yields the whole state of each key that a delta does not delete, in no order.
type deltaStates struct {
	delta   *Delta
	from    Location
	cluster Source
	// certain says that the cluster has exactly the delta before.
	certain bool
	// rebuilt are the keys that are left to the chain.
	rebuilt map[string]bool
}

func (s *deltaStates) records(ctx context.Context) iter.Seq2[*kvpb.Record, error] {
	return func(yield func(*kvpb.Record, error) bool) {
		emit := func(r *kvpb.Record) error {
			if !yield(r, nil) {
				return errStopped
			}
			return nil
		}
		err := s.emitDelta(ctx, emit)
		if err == nil && len(s.rebuilt) > 0 {
			err = s.emitRebuilt(ctx, emit)
		}
		if err != nil && !errors.Is(err, errStopped) {
			yield(nil, err)
		}
	}
}

func (s *deltaStates) emitDelta(ctx context.Context, emit func(*kvpb.Record) error) error {
	records := newCursor(s.delta.records(ctx))
	defer records.stop()
	for records.record != nil {
		var err error
		switch r := records.record; {
		case r.Deleted:
			records.take()
		case r.Edit != nil:
			err = s.emitEdited(ctx, records, emit)
		default:
			err = emit(records.take())
		}
		if err != nil {
			return err
		}
	}
	return records.err
}

// emitEdited takes the pieces of one edit. It copies the cluster's collection first, because the first
// piece that it emits replaces that.
func (s *deltaStates) emitEdited(ctx context.Context, records *cursor, emit func(*kvpb.Record) error) error {
	var elements elementSpool
	defer elements.close()
	key, state := records.record.Key, keyState{elements: &elements}
	for records.isAt(key) {
		if err := state.accept(records.take()); err != nil {
			return err
		}
	}
	if records.err != nil || hasExpired(state.last) {
		return records.err
	}
	former := &sorter{limit: blockBytes}
	defer former.close()
	whole := false
	if s.certain {
		for p, err := range s.cluster.Dump(ctx, key, client.Source{}) {
			if err == nil {
				err = former.add(recordOfPiece(key, p))
			}
			if err != nil {
				return fmt.Errorf("read key %q: %w", key, err)
			}
			whole = p.Last
		}
	}
	if !whole { // it may also have expired here before the delta renewed it
		s.rebuilt[string(key)] = true
		return nil
	}
	pieces := newCursor(former.records())
	defer pieces.stop()
	return state.emit(func() (*kvpb.Record, error) {
		if pieces.record == nil {
			return nil, pieces.err
		}
		return pieces.take(), nil
	}, emit)
}

func (s *deltaStates) emitRebuilt(ctx context.Context, emit func(*kvpb.Record) error) error {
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
	for r, err := range point.records(ctx) {
		if err == nil && s.rebuilt[string(r.Key)] {
			err = emit(r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
