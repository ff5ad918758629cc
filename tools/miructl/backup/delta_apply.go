package backup

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// DeltaSink is the part of a client with which an Applier writes and deletes keys.
type DeltaSink interface {
	Sink
	BatchWrite(ctx context.Context, ops ...client.Op) ([]client.Outcome, error)
}

// Applier writes the deltas of a chain to a cluster that nothing else writes.
//
// The cluster must hold the state of the previous delta, and may already hold a part of the current one. An Apply that
// has failed or was killed can therefore be repeated. Its steps are:
//
//  1. Verify the delta's files, and read what it needs from the chain. Nothing is written before this succeeds.
//  2. Apply the edits of large collections in place where possible, and otherwise to temporary copies.
//  3. Write the changed keys and the edited copies.
//  4. Delete the keys that the delta deletes, and those that have expired.
//
// Writing a whole key can be repeated, but an edit must be applied exactly once. In its first delta and after a
// failure, the applier cannot know whether a collection already has the edit. It then takes the collection from the
// chain instead, for which it reads a whole base.
type Applier struct {
	To DeltaSink
	// Editor, if set, changes collections in place in the target cluster.
	Editor Editor
	// From is the location of the continuous backup.
	From Location
	// Patience is how long one batch is retried. The default is one minute.
	Patience time.Duration
	// Checked, if set, is called after everything that a delta needs has been read, and before the delta's first
	// write to the cluster.
	Checked func(context.Context) error

	// applied is the delta whose exact state the cluster holds. It is zero if that is unknown, as after a failed
	// Apply.
	applied Link
}

// Apply writes one delta. If a file of the delta or of a needed base is missing or damaged, it fails before the first
// write.
func (a *Applier) Apply(ctx context.Context, d *Delta, done *bulk.Progress) error {
	d = prefetch(ctx, []*Delta{d}, (*Delta).files)[0] // the files are read several times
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

// deleteAbsent deletes the keys that the delta deletes, and those that have expired by now. The writes skip an
// expired record, which leaves the key's previous value in the cluster. deleteAbsent must run after the writes, so
// that it sees every skipped record as expired too.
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

// delete sends a batch of deletions, and retries the whole batch if any deletion fails.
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
