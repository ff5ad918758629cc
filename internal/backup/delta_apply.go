package backup

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/bulk"
	"github.com/miruvor/miruvor/router/client"
)

// DeltaSink is what an Applier asks of a cluster.
type DeltaSink interface {
	Sink
	BatchWrite(ctx context.Context, ops ...client.Op) ([]client.Outcome, error)
}

// Applier writes deltas to a cluster that nothing else writes. The cluster must hold the state of the delta
// before, or that and a part of the same delta, so an Apply that has failed or was killed can be repeated.
//
// An edit of a large collection must be applied exactly once. The applier does that in place, or else
// edits a copy and loads that. If it cannot know what the cluster has, in its first delta and after
// a failure, it takes the collection from the chain instead, which reads a whole base.
type Applier struct {
	To DeltaSink
	// Editor, if set, changes the collections of To in place.
	Editor Editor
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
	d = prefetch(ctx, []*Delta{d}, (*Delta).files)[0] // they are read several times
	if err := d.Verify(ctx); err != nil {
		return err
	}
	r := &restoration{to: a.To, done: done, options: RestoreOptions{Existing: Overwrite, Patience: a.Patience, Checked: a.Checked}.withDefaults()}
	states := &deltaStates{delta: d, from: a.From, to: r, hasPrevious: a.applied == d.Previous}
	defer states.edited.close()
	if err := states.prepare(ctx); err != nil {
		return err
	}
	if err := r.options.Checked(ctx); err != nil {
		return err
	}
	a.applied = Link{}
	if a.Editor != nil {
		if err := states.editInPlace(ctx, a.Editor); err != nil {
			return err
		}
	}
	if err := states.editCopies(ctx); err != nil {
		return err
	}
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
				err = moreSevere(err, o.Err)
			}
		}
		return err
	})
}
