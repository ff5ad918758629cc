package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

var (
	// ErrPromoted says that the cluster was a standby, and has been promoted since.
	ErrPromoted = errors.New("the cluster has been promoted")
	// ErrTakenOver says that another process applies the deltas.
	ErrTakenOver = errors.New("another miructl standby follow has taken the cluster over: run only one")
	// ErrNoStandby says that the cluster is not a standby, or cannot become a standby.
	ErrNoStandby = errors.New("the cluster is no usable standby")
	// ErrDiverged says that the standby may hold acknowledged writes that the primary has lost. A reload would discard
	// them, so the operator must decide.
	ErrDiverged = errors.New("the primary was recovered, and may lack writes that the standby has: miructl standby reload discards them")

	errPromoting = errors.New("a promotion has begun: if it was interrupted, run miructl standby promote again")
)

const (
	// standbyPolls is how many times a standby looks for the next delta during one interval between deltas.
	standbyPolls = 10
	// standbyRetry is the pause before a standby retries after a failure.
	standbyRetry = time.Second
	// maxGapRetry bounds the pause between two attempts to get past a gap in the chain. That pause doubles, because
	// each attempt may read a whole base.
	maxGapRetry = 30 * time.Second
)

// StandbyOptions configure a Standby.
type StandbyOptions struct {
	// Cluster is the ID of the standby cluster.
	Cluster    string
	Identities Identities
	// Attached applies the users and namespaces that have changed with a delta. It must call its argument confirm
	// between reading the cluster's policy and replacing that policy. That call fails if another process has taken
	// over.
	Attached func(ctx context.Context, changed Attachments, confirm func() error) error
	// Report is called with the status after each delta and each failure.
	Report func(context.Context, StandbyStatus)
	// Log, if set, is told why a reload begins, and which namespaces a load leaves without keys.
	Log func(message string)
	// Progress counts the records and bytes that are read and written.
	Progress *bulk.Progress
}

// StandbyStatus describes the progress of a standby.
type StandbyStatus struct {
	// Delta is the number of the last completely applied delta, and Time is the time of its cut. Both are zero until
	// the first state is loaded.
	Delta uint64
	Time  time.Time
	// Interval is the interval at which the primary's backup process writes deltas.
	Interval time.Duration
	// Reloading says that the cluster holds a mixture of an older and a newer state. Delta is then zero, and Time
	// belongs to the newer state.
	Reloading bool
	// Err is the error that has kept the standby from advancing, or nil.
	Err error
	// Stopped says that Err is final, and the standby has stopped.
	Stopped bool
}

// Standby applies the deltas of another cluster's continuous backup to a cluster that refuses the writes of clients
// (B12 to B15). Only one goroutine may use it.
//
// The process may be killed at any time, and a second one may be started by mistake. So the progress is not stored in
// the process, but as a note in the mode of each shard. Any process can continue from there, and the progress cannot
// outlive the data that it describes.
//
// Each change of the mode increments the mode epoch, and each write carries the mode epoch that all shards have last
// accepted from this process. The shards therefore refuse the writes of every earlier process, and this process's own
// delayed writes. The steps are:
//
//  1. claim reads the modes, and sets a mode that names this process as the owner.
//  2. finishLoad loads the newest state of the chain, unless that was done before (standby_load.go).
//  3. advance applies the next delta. Before the first write it raises the shards' versions above those of the delta,
//     and after the last it records the progress. If the next delta is lost, passGap loads a newer base.
//
// Any failure leads back to step 1. A promotion takes the same steps until no delta is left, and then makes the shards
// writable.
type Standby struct {
	from    Location
	options StandbyOptions
	// owner is this process's random ID. It appears in each standbyNote that the process stores in the shards.
	owner string
	sink  *standbySink

	// hasClaimed is set once Standby.claim has succeeded. If the shards later have a note with a different owner,
	// another process has replaced this process.
	hasClaimed bool
	// note is the record of the standby's progress that this process has last read from the shards or written to
	// them.
	note standbyNote
	tail *Tail
}

// NewStandby returns a standby that has not touched the cluster yet.
func NewStandby(kv *client.Client, from Location, o StandbyOptions) *Standby {
	o.Progress = cmp.Or(o.Progress, new(bulk.Progress))
	if o.Log == nil {
		o.Log = func(string) {}
	}
	return &Standby{from: from, options: o, owner: rand.Text()[:12], sink: &standbySink{Client: kv}}
}

// Follow applies deltas until ctx ends. It retries after most failures, and returns an error only if it cannot
// continue.
func (s *Standby) Follow(ctx context.Context) error {
	for pause := standbyRetry; ; {
		before := s.note.At
		err := s.follow(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if errors.Is(err, ErrPromoted) || errors.Is(err, ErrTakenOver) {
			return err
		}
		stopped := errors.Is(err, ErrDiverged) || errors.Is(err, ErrNoStandby)
		// The cluster has not become a standby yet, so the command may be a mistake. Fail at once, without a report
		// that would stay in `cluster health`.
		if s.note.Primary == "" && !bulk.Retryable(err) {
			return err
		}
		s.report(ctx, err, stopped)
		if stopped {
			return err
		}
		pause = min(2*pause, maxGapRetry)
		if !isGap(err) || s.note.At != before {
			pause = standbyRetry
		}
		sleep(ctx, pause)
	}
}

func (s *Standby) follow(ctx context.Context) error {
	if err := s.claim(ctx, false); err != nil {
		return err
	}
	for ctx.Err() == nil {
		err := s.advanceOrReload(ctx)
		if errors.Is(err, ErrNoDelta) {
			sleep(ctx, time.Duration(s.note.IntervalMs)*time.Millisecond/standbyPolls)
			err = s.sink.checkIfIdle(ctx, time.Duration(s.note.IntervalMs)*time.Millisecond)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// claim takes the standby over for this process. It reads the progress from the shards, and sets a new mode, which
// makes the shards refuse the writes of every earlier process.
func (s *Standby) claim(ctx context.Context, promoting bool) error {
	found, err := readStandby(ctx, s.sink.Client)
	switch {
	case err != nil:
		return err
	case found.promoted:
		return ErrPromoted
	case promoting && found.note.Primary == "":
		return fmt.Errorf("%w: miructl standby follow has never run on it; are --endpoints those of the standby?", ErrNoStandby)
	}
	s.note = found.note
	switch {
	case found.lostData:
		return fmt.Errorf("%w: a shard has lost its data, or a change of the primary was interrupted; run miructl standby reload", ErrNoStandby)
	case promoting:
	case found.promoting:
		return errPromoting
	case s.hasClaimed && slices.ContainsFunc(found.owners, func(o string) bool { return o != s.owner && o != "" }):
		return ErrTakenOver
	}
	note := found.note
	if note.Primary == "" {
		if note, err = s.firstNote(ctx); err != nil {
			return err
		}
	}
	note.Owner, note.Promoting = s.owner, promoting
	s.sink.begin(found.modeEpoch)
	if err := s.setNote(ctx, note); err != nil {
		return err
	}
	s.hasClaimed = true
	s.tail = &Tail{At: s.from, Identities: s.options.Identities, After: note.At}
	return nil
}

// advanceOrReload brings the cluster to a newer state by a first load, the next delta or a reload. It fails with
// ErrNoDelta if there is no newer state yet.
func (s *Standby) advanceOrReload(ctx context.Context) error {
	if !s.note.Seeded {
		return s.finishLoad(ctx)
	}
	err := s.advance(ctx)
	if isGap(err) {
		return s.passGap(ctx, err)
	}
	return err
}

// advance applies the next delta, or fails with ErrNoDelta.
func (s *Standby) advance(ctx context.Context) error {
	d, err := s.tail.Next(ctx)
	if err != nil {
		return err
	}
	applier := &Applier{To: s.sink, Editor: s.sink, From: s.from, Checked: func(ctx context.Context) error { return s.touch(ctx, d) }}
	// The cluster has exactly the previous delta's state only if no key of this delta has been written yet. Otherwise
	// the edit of a collection might already be applied.
	if d.Number > s.note.Touched {
		applier.applied = d.Previous
	}
	if err := applier.Apply(ctx, d, s.options.Progress); err != nil {
		return err
	}
	return s.complete(ctx, d)
}

// touch runs before the first write of a delta's keys. It applies the delta's users and namespaces, records that the
// delta may be partly applied, and raises the shards' versions.
func (s *Standby) touch(ctx context.Context, d *Delta) error {
	if err := s.attach(ctx, d.Attachments); err != nil || len(d.Batches) == 0 {
		return err
	}
	note := s.note
	note.Touched, note.Version = max(note.Touched, d.Number), max(note.Version, d.highestVersion())
	return s.setNote(ctx, note)
}

// attach reads attachments. If there are any, it passes them to StandbyOptions.Attached.
func (s *Standby) attach(ctx context.Context, read func(context.Context) (Attachments, error)) error {
	changed, err := read(ctx)
	if err != nil || len(changed) == 0 {
		return err
	}
	return s.options.Attached(ctx, changed, func() error { return s.setNote(ctx, s.note) })
}

// complete records in the shards that a delta is completely applied, and reports the new status.
func (s *Standby) complete(ctx context.Context, d *Delta) error {
	note := s.note.at(d)
	note.Seeded, note.Reloading = true, false
	if err := s.setNote(ctx, note); err != nil {
		return err
	}
	s.tail.After = d.link
	s.report(ctx, nil, false)
	return nil
}

// setNote stores the standby's progress in the mode of all shards, and increments the mode's epoch.
func (s *Standby) setNote(ctx context.Context, note standbyNote) error {
	if err := s.sink.setMode(ctx, kvpb.ModeKind_MODE_KIND_STANDBY, note); err != nil {
		return err
	}
	s.note = note
	return nil
}

func (s *Standby) report(ctx context.Context, err error, stopped bool) {
	status := s.Status()
	status.Err, status.Stopped = err, stopped
	s.options.Report(ctx, status)
}

// Status returns the progress as this process has last read or written it.
func (s *Standby) Status() StandbyStatus { return s.note.status() }

// Excluded returns the namespaces whose keys the backup leaves out, as of the standby's current delta. It reads that
// delta's manifest from the location.
func (s *Standby) Excluded(ctx context.Context) (Excluded, error) {
	d, err := readDelta(ctx, s.from, s.note.At.Epoch, s.note.At.Number, nil)
	if err != nil {
		return nil, err
	}
	return d.Excluded, nil
}
