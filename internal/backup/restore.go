package backup

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/internal/bulk"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

var (
	// ErrNotEmpty means that the cluster holds keys and Merge is not set.
	ErrNotEmpty = errors.New("the cluster holds keys")
	// ErrConflict says that the cluster holds a key of the backup.
	ErrConflict = errors.New("the cluster holds a key of the backup")
)

// Existing is the policy for keys that the cluster already holds.
type Existing string

// The policies: keep the keys, replace them, or write nothing.
const (
	Skip      Existing = "skip"
	Overwrite Existing = "overwrite"
	Fail      Existing = "fail"
)

// RestoreOptions say what Restore may do.
type RestoreOptions struct {
	// Merge allows a cluster that holds keys.
	Merge bool
	// Existing is Skip if it is empty.
	Existing Existing
	// StringsOnly leaves out the collections, which a cluster below their feature level cannot hold.
	StringsOnly bool
	// Selection is what is restored. Without Merge, only its targets must be empty.
	Selection Selection
	// DryRun looks at everything and writes nothing.
	DryRun bool
	// Patience is how long to try again with one batch. Default 1 min.
	Patience time.Duration
	// Checked, if set, runs after all checks and before the first write, also in a dry run. Its
	// error ends the restore.
	Checked func(context.Context) error
	// Differs, if set, gets each key that Skip keeps although the backup has other contents for it.
	// It is called concurrently.
	Differs func(key []byte)
	// Selected, if set, gets the key of each selected record, in each pass, from one goroutine.
	Selected func(key []byte)
}

func (o RestoreOptions) withDefaults() RestoreOptions {
	if o.Existing == "" {
		o.Existing = Skip
	}
	if o.Patience <= 0 {
		o.Patience = time.Minute
	}
	if o.Checked == nil {
		o.Checked = func(context.Context) error { return nil }
	}
	return o
}

// Replaces reports whether values that the cluster holds may be lost.
func (o RestoreOptions) Replaces() bool { return o.Merge && o.Existing == Overwrite && !o.DryRun }

// surveys reports whether keys are looked for before the first write.
func (o RestoreOptions) surveys() bool { return o.DryRun || o.Existing == Fail }

// compares reports whether existing keys are compared with the backup.
func (o RestoreOptions) compares() bool { return o.Differs != nil && o.Existing == Skip }

// Passes is how often Restore reads the whole backup.
func (o RestoreOptions) Passes() int64 {
	passes := int64(1)
	if o.surveys() {
		passes++
	}
	if !o.DryRun {
		passes++
	}
	return passes
}

// Restored counts the records of a backup by outcome.
type Restored struct {
	// Written is how many were written, or would be.
	Written int64 `json:"written"`
	// Existing is how many of the keys the cluster was seen to hold. Without a dry
	// run Overwrite does not look.
	Existing int64 `json:"existing"`
	// Expired is how many had gone by now, by the clock of this machine.
	Expired int64 `json:"expired"`
	// LeftOut is how many collections StringsOnly has left out.
	LeftOut int64 `json:"collections_left_out,omitempty"`
	// NotSelected is how many are outside the Selection.
	NotSelected int64 `json:"not_selected,omitempty"`
	// Unknown is how many may or may not be written, or are half loaded. It is 0 unless Restore fails.
	Unknown int64 `json:"-"`
}

// Restore writes a backup to a cluster with any number of shards. It verifies the whole backup
// before the first write. A later failure is not rolled back; run it again with Merge to
// resume.
func Restore(ctx context.Context, to Sink, from Contents, o RestoreOptions, done *bulk.Progress) (Restored, error) {
	o = o.withDefaults()
	var probes bulk.Probes
	if err := from.verify(ctx, done, &probes); err != nil {
		return Restored{}, err
	}
	r := &restoration{to: to, options: o, done: done}
	if err := r.checkLevel(ctx, probes); err != nil {
		return Restored{}, err
	}
	if !o.Merge {
		if err := r.mustBeEmpty(ctx); err != nil {
			return Restored{}, err
		}
	}
	if o.surveys() {
		if err := r.batches(ctx, from, r.survey, r.surveyLarge); err != nil {
			return Restored{}, err
		}
		found := r.counted()
		if o.Existing == Fail && found.Existing > 0 {
			return Restored{Existing: found.Existing}, fmt.Errorf("%w, %q, and %d in all: nothing was written", ErrConflict, *r.conflict.Load(), found.Existing)
		}
		if o.DryRun {
			if err := o.Checked(ctx); err != nil {
				return Restored{}, err
			}
			return found, nil
		}
		r.reset()
	}
	if err := o.Checked(ctx); err != nil {
		return Restored{}, err
	}
	err := r.batches(ctx, from, r.writeBatch, r.writeLarge)
	r.countUnfinished(r.large)
	return r.counted(), err
}

// restoration is a running restore. Its counters are atomic, as batches run concurrently.
type restoration struct {
	to      Sink
	options RestoreOptions
	done    *bulk.Progress
	// large is the latest collection of several pieces. The reader of the backup owns it.
	large *bulk.CollectionLoad
	// largeExists says that the survey has found its key, and largeDigest sums up its pieces if the key is kept.
	largeExists bool
	largeDigest bulk.Digest

	written, existing, expired, leftOut, notSelected, unknown atomic.Int64
	conflict                                                  atomic.Pointer[[]byte] // a key that the cluster holds
}

func (r *restoration) counted() Restored {
	return Restored{
		Written: r.written.Load(), Existing: r.existing.Load(), Expired: r.expired.Load(), LeftOut: r.leftOut.Load(),
		NotSelected: r.notSelected.Load(), Unknown: r.unknown.Load(),
	}
}

// reset forgets what the survey counted.
func (r *restoration) reset() {
	r.written.Store(0)
	r.existing.Store(0)
	r.expired.Store(0)
	r.leftOut.Store(0)
	r.notSelected.Store(0)
}

// checkLevel fails if the cluster cannot hold the collections that are to be written.
func (r *restoration) checkLevel(ctx context.Context, probes bulk.Probes) error {
	if r.options.StringsOnly {
		return nil
	}
	err := bulk.Probes(r.options.Selection.probes(probes)).Check(ctx, r.to, r.retries(), r.done)
	if hasReason(err, kvpb.Reason_REASON_UNIMPLEMENTED) {
		return fmt.Errorf("%w\n--strings-only restores the other keys.", err)
	}
	return err
}

func (r *restoration) mustBeEmpty(ctx context.Context) error {
	return r.retry(ctx, func(ctx context.Context) error {
		for _, prefix := range r.options.Selection.targets() {
			for record, err := range r.to.Scan(ctx, client.Range{Prefix: prefix, Limit: 1, KeysOnly: true}) {
				if err != nil {
					return err
				}
				remedy := "restore into a new cluster, or merge the backup into this one"
				if len(prefix) > 0 {
					remedy = "restore under another name, or add the missing keys with --merge"
				}
				return fmt.Errorf("%w, such as %q: %s", ErrNotEmpty, record.Key, remedy)
			}
		}
		return nil
	})
}

// batches hands records to do, many at a time. What expired is left out, and counted. The records of
// a collection with several pieces go to doLarge instead, one by one. An error ends only the reading:
// to cancel the calls under way would leave their outcomes unknown.
func (r *restoration) batches(ctx context.Context, from recordSource,
	do func(context.Context, []*kvpb.Record) error, doLarge func(context.Context, *kvpb.Record) error,
) error {
	group, reading := errgroup.WithContext(ctx)
	group.SetLimit(batchesInflight)
	open := batcher{send: func(batch []*kvpb.Record) {
		group.Go(func() error {
			if err := reading.Err(); err != nil {
				return err
			}
			return do(ctx, batch)
		})
	}}
	var stopped error
	for record, err := range from.records(reading) {
		if stopped = err; stopped != nil {
			break
		}
		if record, stopped = r.selected(record); stopped != nil {
			break
		}
		if record == nil {
			continue
		}
		if r.options.StringsOnly && isPiece(record) {
			r.leftOut.Add(keysIn(record))
			r.progress(record)
			continue
		}
		if p := extentOf(record); p.Offset > 0 || !p.Last {
			if stopped = doLarge(ctx, record); stopped != nil {
				break
			}
			continue
		}
		if hasExpired(record) {
			r.expired.Add(1)
			r.progress(record)
			continue
		}
		open.add(record)
	}
	if stopped == nil {
		open.finish()
	}
	// Prefer the batch's error to the cancellation that it caused.
	if err := group.Wait(); err != nil {
		return err
	}
	return stopped
}

// selected returns a record under its new name, or counts it and returns nil.
func (r *restoration) selected(record *kvpb.Record) (*kvpb.Record, error) {
	renamed, err := r.options.Selection.apply(record)
	if renamed == nil {
		r.notSelected.Add(keysIn(record))
		r.progress(record)
		return nil, err
	}
	if r.options.Selected != nil {
		r.options.Selected(renamed.Key)
	}
	r.done.Bytes.Add(sizeOf(record) - sizeOf(renamed)) // progress counts the backup's bytes
	return renamed, nil
}

func (r *restoration) progress(record *kvpb.Record) {
	r.done.Records.Add(keysIn(record))
	r.done.Bytes.Add(sizeOf(record))
}

// survey counts which keys the cluster holds.
func (r *restoration) survey(ctx context.Context, batch []*kvpb.Record) error {
	existing, err := r.countExisting(ctx, batch)
	if err != nil {
		return err
	}
	for _, record := range batch {
		r.progress(record)
	}
	return r.compareKept(ctx, existing)
}

// countExisting returns the records whose keys the cluster holds.
func (r *restoration) countExisting(ctx context.Context, batch []*kvpb.Record) (existing []*kvpb.Record, err error) {
	exists, err := r.findExisting(ctx, batch)
	if err != nil {
		return nil, err
	}
	for i, held := range exists {
		if held {
			r.existing.Add(1)
			r.conflict.CompareAndSwap(nil, &batch[i].Key)
			existing = append(existing, batch[i])
		}
		if !held || r.options.Existing == Overwrite {
			r.written.Add(1)
		}
	}
	return existing, nil
}

// look reads the keys of records.
func (r *restoration) readKeys(ctx context.Context, batch []*kvpb.Record, options ...client.ReadOption) (answers []client.Answer, err error) {
	keys := keysOf(batch)
	err = r.retry(ctx, func(ctx context.Context) error {
		answers = r.to.BatchGet(ctx, keys, options...)
		for i, a := range answers {
			if a.Err != nil {
				return fmt.Errorf("read key %q: %w", keys[i], a.Err)
			}
		}
		return nil
	})
	return answers, err
}

func keysOf(records []*kvpb.Record) [][]byte {
	keys := make([][]byte, len(records))
	for i, record := range records {
		keys[i] = record.Key
	}
	return keys
}

// Contents are what a restore writes: one backup (Manifest.In), or a Point of a chain.
type Contents interface {
	// verify reads everything, and notes some keys of collections.
	verify(ctx context.Context, done *bulk.Progress, probes *bulk.Probes) error
	recordSource
}

type recordSource interface {
	// records stops at the first error. The pieces of a collection follow each other.
	records(ctx context.Context) iter.Seq2[*kvpb.Record, error]
}

// In returns the contents of the backup at a location.
func (m Manifest) In(at Location) Contents { return fullBackup{m, at} }

type fullBackup struct {
	manifest Manifest
	at       Location
}

func (b fullBackup) verify(ctx context.Context, done *bulk.Progress, probes *bulk.Probes) error {
	return b.manifest.verify(ctx, b.at, done, probes)
}

func (b fullBackup) records(ctx context.Context) iter.Seq2[*kvpb.Record, error] {
	return b.manifest.records(ctx, b.at)
}
