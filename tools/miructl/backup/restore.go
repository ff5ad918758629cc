package backup

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

var (
	// ErrNotEmpty means that the cluster holds keys and RestoreOptions.Merge is not set.
	ErrNotEmpty = errors.New("the cluster holds keys")
	// ErrConflict says that the cluster holds a key of the backup.
	ErrConflict = errors.New("the cluster holds a key of the backup")
)

// Existing is the policy for keys that the cluster already holds.
type Existing string

// Skip keeps the existing keys, and Overwrite replaces them. With Fail, the restore writes nothing if any key of the
// backup exists.
const (
	Skip      Existing = "skip"
	Overwrite Existing = "overwrite"
	Fail      Existing = "fail"
)

// RestoreOptions say what Restore may do.
type RestoreOptions struct {
	// Merge allows a restore into a cluster that already holds keys.
	Merge bool
	// Existing is the policy for keys that the cluster already holds. The default is Skip.
	Existing Existing
	// StringsOnly leaves out the collections.
	StringsOnly bool
	// Selection says which keys are restored, and under which names. Unless Merge is set, the cluster must have no
	// keys under the prefixes that the restore writes to. Keys under other prefixes do not matter.
	Selection Selection
	// Census, if set, is that of the backup and the Selection. The backup is then not verified again.
	Census *Census
	// DryRun makes Restore run all checks and count the outcomes, but write nothing.
	DryRun bool
	// Stores is the number of the cluster's stores, if it is known. More stores get more batches at once.
	Stores int
	// Clients, if set, makes the restore slow down while it delays the cluster's clients.
	Clients bulk.OpenClients
	// Patience is how long one batch is retried. The default is one minute.
	Patience time.Duration
	// ClockLead is how far this machine's clock is known to be ahead of the cluster's time. A key is left out only if it
	// has expired by both.
	ClockLead time.Duration
	// Checked, if set, runs after all checks and before the first write, also in a dry run. Its
	// error ends the restore.
	Checked func(context.Context) error
	// Differs, if set, applies to keys that the restore skips because they already exist. It is called for each such
	// key whose value differs from the backup. The calls may be concurrent.
	Differs func(key []byte)
	// Selected, if set, is called for each record that matches Selection. It gets the key after any renaming. A
	// restore may read the backup several times, so the same key may be passed repeatedly. The calls come one at a
	// time, in no order.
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

// Replaces reports whether the restore may overwrite values that the cluster holds.
func (o RestoreOptions) Replaces() bool { return o.Merge && o.Existing == Overwrite && !o.DryRun }

// surveys reports whether the restore needs a survey before it writes anything. A survey reads the whole backup, and
// checks which of its keys already exist in the cluster.
func (o RestoreOptions) surveys() bool { return o.DryRun || o.Existing == Fail }

// The method "compares" reports whether the restore must compare existing keys with the backup. The comparison finds
// skipped keys with a different value, which are then passed to the callback o.Differs.
func (o RestoreOptions) compares() bool { return o.Differs != nil && o.Existing == Skip }

// Passes returns how many times Restore reads the whole backup: once to verify it, once to look for existing keys if
// the options require that, and once to write unless DryRun is set.
func (o RestoreOptions) Passes() int64 {
	var passes int64
	if o.Census == nil {
		passes++
	}
	if o.surveys() {
		passes++
	}
	if !o.DryRun {
		passes++
	}
	return passes
}

// Restored counts the keys of a restore by their outcome.
type Restored struct {
	// Written counts the keys that were written, or that a dry run would write.
	Written int64 `json:"written"`
	// Existing counts the backup's keys that already existed in the cluster. With the policy Overwrite, they are
	// counted only in a dry run.
	Existing int64 `json:"existing"`
	// Expired counts the keys that had already expired by this machine's clock, and were not written.
	Expired int64 `json:"expired"`
	// LeftOut counts the collections that were left out because of RestoreOptions.StringsOnly.
	LeftOut int64 `json:"collections_left_out,omitempty"`
	// NotSelected counts the keys outside the Selection.
	NotSelected int64 `json:"not_selected,omitempty"`
	// Unknown counts the keys whose write had an unknown outcome, and the collections that were only partly written.
	// It is 0 unless Restore fails.
	Unknown int64 `json:"-"`
}

// Restore writes a backup to a cluster with any number of shards. It verifies the whole backup before the first
// write. After a later failure, the writes are not rolled back. To resume, call Restore again with the option Merge.
func Restore(ctx context.Context, to Sink, from Contents, o RestoreOptions, done *bulk.Progress) (Restored, error) {
	ctx, o = beginWork(ctx), o.withDefaults()
	// Without Merge, any key that exists was written by a client after the check that there is none.
	if o.Existing == Overwrite && !o.Merge {
		o.Existing = Skip
	}
	if o.Census == nil {
		if err := from.verify(ctx, done, func(*kvpb.Record) {}); err != nil {
			return Restored{}, err
		}
	}
	r := &restoration{to: to, options: o, done: done}
	if !o.Merge {
		if err := r.mustBeEmpty(ctx); err != nil {
			return Restored{}, err
		}
	}
	r.pace = bulk.NewPacer(bulk.WidthFor(o.Stores))
	defer r.pace.YieldTo(ctx, o.Clients, r.othersIn)()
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
	return r.counted(), err
}

// restoration is the state of a running restore. A restore reads the backup up to three times:
//
//  1. It verifies all files, so that a damaged backup changes nothing.
//  2. In a dry run, or if existing keys are an error, it checks which keys the cluster already holds.
//  3. It writes the keys.
//
// Each of the last two is a [pass].
//
// The types Applier and Standby also use a restoration, for its batches and retries.
type restoration struct {
	to      Sink
	options RestoreOptions
	done    *bulk.Progress
	// pace is nil if nothing but the default limits the batches.
	pace *bulk.Pacer
	// selecting serializes the calls of RestoreOptions.Selected.
	selecting sync.Mutex

	written, existing, expired, leftOut, notSelected, unknown atomic.Int64
	// conflict is the first key that was found to exist in both the backup and the cluster.
	conflict atomic.Pointer[[]byte]
}

func (r *restoration) counted() Restored {
	return Restored{
		Written: r.written.Load(), Existing: r.existing.Load(), Expired: r.expired.Load(), LeftOut: r.leftOut.Load(),
		NotSelected: r.notSelected.Load(), Unknown: r.unknown.Load(),
	}
}

// reset clears the counters after the pass that looks for existing keys, so that the writing pass can use them.
func (r *restoration) reset() {
	r.written.Store(0)
	r.existing.Store(0)
	r.expired.Store(0)
	r.leftOut.Store(0)
	r.notSelected.Store(0)
}

// mustBeEmpty fails with ErrNotEmpty if the cluster has any key under the prefixes that the restore writes to.
func (r *restoration) mustBeEmpty(ctx context.Context) error {
	return r.retry(ctx, func(ctx context.Context) error {
		for _, prefix := range r.options.Selection.targets() {
			for record, err := range r.to.Scan(ctx, client.Range{Prefix: prefix, Limit: 1, KeysOnly: true, Loose: true}) {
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

// othersIn returns the requests per second that cannot be the restore's own. It reads only to survey or compare keys.
func (r *restoration) othersIn(t bulk.Traffic) float64 {
	if r.options.surveys() || r.existing.Load() > 0 {
		return 0
	}
	return t.Reads
}

// selected applies the restore's key filter and renaming to a record. If the filter rejects the record, it counts the
// record and returns nil.
func (r *restoration) selected(record *kvpb.Record) (*kvpb.Record, error) {
	renamed, err := r.options.Selection.apply(record)
	if renamed == nil {
		r.notSelected.Add(keysIn(record))
		r.progress(record)
		return nil, err
	}
	if r.options.Selected != nil {
		r.selecting.Lock()
		r.options.Selected(renamed.Key)
		r.selecting.Unlock()
	}
	// Progress is measured in bytes of the backup's original records. Later code adds the size of the renamed record,
	// so add the difference here.
	r.done.Bytes.Add(sizeOf(record) - sizeOf(renamed))
	return renamed, nil
}

func (r *restoration) progress(record *kvpb.Record) {
	r.done.Records.Add(keysIn(record))
	r.done.Bytes.Add(sizeOf(record))
}

// survey counts the keys of a batch that already exist in the cluster, and writes nothing. If RestoreOptions.Differs
// asks for it, survey also compares their values with the backup.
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

// countExisting returns the records whose keys already exist in the cluster. It writes nothing, but counts the keys
// that exist and those that a restore would write.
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

// readKeys reads the keys of some records from the cluster, with retries.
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

// Contents is the data that a restore writes. Manifest.In provides it for a single full backup, and Point provides it
// for one moment of a continuous backup.
type Contents interface {
	// verify reads and checks all files, and passes each record to visit, one at a time and in no order. visit must
	// copy what it keeps of a string's record.
	verify(ctx context.Context, done *bulk.Progress, visit func(*kvpb.Record)) error
	recordSource
}

// recordSource is a sequence of records that can be read several times.
type recordSource interface {
	// records yields the records, and stops at the first error. If a collection spans several records, they are
	// consecutive.
	records(ctx context.Context) iter.Seq2[*kvpb.Record, error]
}

// In combines the manifest with the location of its files, so that the full backup can be passed to Restore.
func (m Manifest) In(at Location) Contents { return fullBackup{m, at} }

// fullBackup implements Contents for a single backup.
type fullBackup struct {
	manifest Manifest
	at       Location
}

func (b fullBackup) verify(ctx context.Context, done *bulk.Progress, visit func(*kvpb.Record)) error {
	return b.manifest.verify(ctx, b.at, done, visit)
}

func (b fullBackup) records(ctx context.Context) iter.Seq2[*kvpb.Record, error] {
	return b.manifest.records(ctx, b.at)
}
