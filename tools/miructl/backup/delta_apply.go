package backup

import (
	"context"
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
	// Checked, if set, runs when all that a delta needs has been read, and before its first write.
	Checked func(context.Context) error

	applied Link // the last delta, unless another was begun after it
}

// Apply writes a delta. A missing or damaged file fails it before the first write, also one of the base.
func (a *Applier) Apply(ctx context.Context, d *Delta, done *bulk.Progress) error {
	d = prefetch(ctx, []*Delta{d}, (*Delta).files)[0] // they are read four times
	if err := d.Verify(ctx); err != nil {
		return err
	}
	states := &deltaStates{delta: d, from: a.From, cluster: a.To, certain: a.applied == d.Previous}
	defer states.edited.close()
	if err := states.prepare(ctx); err != nil {
		return err
	}
	r := &restoration{to: a.To, done: done, options: RestoreOptions{Existing: Overwrite, Patience: a.Patience, Checked: a.Checked}.withDefaults()}
	if err := r.options.Checked(ctx); err != nil {
		return err
	}
	a.applied = Link{}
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
		if err := r.delete(ctx, a.To, ops); err != nil {
			return err
		}
		ops = nil
	}
	return r.delete(ctx, a.To, ops)
}

func (r *restoration) delete(ctx context.Context, from DeltaSink, ops []client.Op) error {
	if len(ops) == 0 {
		return nil
	}
	return r.retry(ctx, func(ctx context.Context) error {
		outcomes, err := from.BatchWrite(ctx, ops...)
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
	// edited holds the collections that the delta has only an edit of, as they will be.
	edited recordSpool
}

// prepare fills edited.
func (s *deltaStates) prepare(ctx context.Context) error {
	records := newCursor(s.delta.records(ctx))
	defer records.stop()
	unknown := map[string]bool{}
	for records.record != nil {
		if records.record.Edit == nil {
			records.take()
		} else if err := s.edit(ctx, records, unknown); err != nil {
			return err
		}
	}
	if records.err != nil || len(unknown) == 0 {
		return records.err
	}
	return s.rebuild(ctx, unknown)
}

// edit takes the pieces of one edit, and applies it to a copy of the cluster's collection. It adds the key to
// unknown if the cluster may not have the collection as it was.
func (s *deltaStates) edit(ctx context.Context, records *cursor, unknown map[string]bool) error {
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
	var former recordSpool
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
		unknown[string(key)] = true
		return nil
	}
	pieces := newCursor(former.records())
	defer pieces.stop()
	return state.emit(func() (*kvpb.Record, error) {
		if pieces.record == nil {
			return nil, pieces.err
		}
		return pieces.take(), nil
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
