package backup

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// DeltaSink is the part of a client with which an Applier writes and deletes keys.
type DeltaSink interface {
	Sink
	BatchWrite(ctx context.Context, ops ...client.Op) ([]client.Outcome, error)
}

// Applier applies deltas to a cluster that has no other writer.
//
// The cluster must hold the state of the previous delta, and may already hold a part of the current one. An Apply
// that has failed or was killed can therefore be repeated. For a large collection, a delta may hold only an edit, a
// list of insertions and removals. Apply takes these steps:
//
//  1. Verify the delta's files, and read what is needed from earlier backups. Nothing is written before this
//     succeeds.
//  2. Apply the edits in place where possible, and otherwise to temporary copies.
//  3. Write the changed keys and the edited copies.
//  4. Delete the keys that the delta deletes, and those that have expired. Those in [Applier.Unused] go last.
//
// Writing a whole key can be repeated, but an edit must be applied exactly once. After a restart or a failed Apply,
// the applier cannot know whether an earlier attempt has already applied an edit. It then rebuilds the collection
// from the backup files, which requires reading an entire full backup.
type Applier struct {
	To DeltaSink
	// Editor, if set, lets the applier insert and remove single elements of the cluster's collections. Without it,
	// each changed collection is rewritten as a whole.
	Editor Editor
	// From is the location of the continuous backup.
	From Location
	// Patience is how long one batch is retried. The default is one minute.
	Patience time.Duration
	// ClockLead is as in [RestoreOptions].
	ClockLead time.Duration
	// Checked, if set, is called when Apply has read and verified all that it needs, before its first write to the
	// cluster.
	Checked func(context.Context) error
	// Unused has the layouts that do not serve after the delta. They may serve until Switch is called, so they keep their
	// keys until then. All other changes come before that call (G11).
	Unused map[keyspace.Namespace]bool
	Switch func(context.Context) error

	// applied identifies the last incremental backup that was applied completely. It is zero if the cluster's state
	// is unknown, as after a failed Apply.
	applied Link
}

// Apply applies one incremental backup to the cluster. If any backup file that it needs is missing or corrupt, it
// fails before the first write.
func (a *Applier) Apply(ctx context.Context, d *Delta, done *bulk.Progress) error {
	// Load the files into memory, because they are read several times below.
	d = prefetch(ctx, []*Delta{d}, (*Delta).files)[0]
	if err := d.Verify(ctx); err != nil {
		return err
	}
	o := RestoreOptions{Existing: Overwrite, Patience: a.Patience, Checked: a.Checked, ClockLead: a.ClockLead}
	r := &restoration{to: a.To, done: done, options: o.withDefaults()}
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
	if err := a.deleteAbsent(ctx, r, d, false); err != nil {
		return err
	}
	if len(a.Unused) > 0 {
		if err := a.Switch(ctx); err != nil {
			return err
		}
		if err := a.deleteAbsent(ctx, r, d, true); err != nil {
			return err
		}
	}
	a.applied = d.link
	return nil
}

// deleteAbsent deletes the keys that the incremental backup marks as deleted, and those whose new records have
// already expired. Apply does not write an expired record, so the key would otherwise keep its old value.
// deleteAbsent must run after the writes, so that it also catches a record that expires while they run.
func (a *Applier) deleteAbsent(ctx context.Context, r *restoration, d *Delta, unused bool) error {
	var ops []client.Op
	for record, err := range d.records(ctx) {
		if err != nil {
			return err
		}
		if (!record.Deleted && !r.hasExpired(record)) || keysIn(record) == 0 {
			continue
		}
		if layout, _, _ := keyspace.NamespaceOf(record.Key); a.Unused[layout] != unused {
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
