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
	// ErrTakenOver says that another process has taken over the work of applying the primary's backup to the standby.
	ErrTakenOver = errors.New("another miructl standby follow has taken the cluster over: run only one")
	// ErrNoStandby says that the cluster is not a standby, or cannot become a standby.
	ErrNoStandby = errors.New("the cluster is no usable standby")
	// ErrDiverged says that the standby may hold acknowledged writes that the primary has lost. Loading the primary's
	// backup again would discard these writes, so an administrator must decide.
	ErrDiverged = errors.New("the primary was recovered or rolled back, and may lack writes that the standby has: miructl standby reload discards them")

	errPromoting = errors.New("a promotion has begun: if it was interrupted, run miructl standby promote again")
)

const (
	// standbyPolls is how many times per backup interval a standby looks for the next incremental backup.
	standbyPolls = 10
	// standbyRetry is the pause before a standby retries after a failure.
	standbyRetry = time.Second
	// A standby keeps retrying if it meets a gap (a missing or corrupt incremental backup). Each retry is
	// expensive, because it may read a full backup. So the pause between retries doubles each time, up to maxGapRetry.
	maxGapRetry = 30 * time.Second
)

// StandbyOptions configure a Standby.
type StandbyOptions struct {
	// Cluster is the ID of the standby cluster.
	Cluster    string
	Identities Identities
	// Attached copies the backup's attachments (the primary's users and namespaces) to the standby cluster. It is
	// called in each [Phase] if they have changed. It must first read the cluster's access policy, then call confirm(), and only
	// then write the new policy. confirm() fails if another miructl process has taken over the standby.
	Attached func(ctx context.Context, changed Attachments, phase Phase, confirm func() error) error
	// Etcds, if set, names the etcds that the standby cluster has.
	Etcds func(context.Context) ([]string, error)
	// Report is called with the standby's status after each applied incremental backup, and after each failure.
	Report func(context.Context, StandbyStatus)
	// Log, if set, receives messages for the user: why the standby loads all keys again, and which namespaces will be
	// empty because the backup leaves them out.
	Log func(message string)
	// CheckClock, if set, fails while this machine's clock must not decide which keys have expired. It is called before
	// keys are written, and again before they count as applied.
	CheckClock func(context.Context) error
	// Progress counts the records and bytes that are read and written.
	Progress *bulk.Progress
}

// StandbyStatus describes the progress of a standby.
type StandbyStatus struct {
	// Delta is the number of the last incremental backup that was completely applied, and Time is when that backup
	// was taken. Both are zero until the standby has finished its initial load.
	Delta uint64
	Time  time.Time
	// Interval is the configured time between two incremental backups of the primary.
	Interval time.Duration
	// Reloading says that all keys are being loaded again from the backup, so the cluster holds a mixture of old and
	// new data. Meanwhile, StandbyStatus.Delta is zero, and StandbyStatus.Time is when the new data was backed up.
	Reloading bool
	// Lacks says why the standby may have lost keys that no delta brings back, or is nil.
	Lacks error
	// Err is the error that has kept the standby from advancing, or nil.
	Err error
	// Stopped says that Err is final, and the standby has stopped.
	Stopped bool
}

// Standby keeps a read-only cluster up to date by applying the deltas of another cluster, under the rules B12 to B15
// and B25. Only one goroutine may use it.
//
// Each shard has a mode, a record that says who may write to the shard. The mode also stores how much of the backup
// the shard has applied. So if miructl is killed, a new process can continue from there. A shard that loses its data
// loses its mode too, so it never claims progress that it lacks.
//
// Each change of the mode increments a fencing token, the mode epoch. Each write carries the last epoch that this
// process has set on all shards, and a shard refuses an outdated epoch. That stops delayed writes, and the writes of
// a former process that is still running. The steps are:
//
//  1. Standby.claim reads the modes, and sets a mode that names this process as the owner.
//  2. finishLoad loads all keys from the backup, unless that was done before (standby_load.go).
//  3. advance applies the next delta. It first makes the shards assign higher key versions than those in the delta,
//     then writes the keys, and then records the progress. If the next delta is lost, or the standby has lost keys
//     (standby_loss.go), reloadIfSafe loads all keys again.
//
// Any failure leads back to step 1. A promotion takes the same steps until no delta is left, and then makes the
// shards writable.
type Standby struct {
	from    Location
	options StandbyOptions
	// owner is a random ID for this miructl process. Only one process at a time may write to the standby cluster, and
	// each shard stores the ID of that process.
	owner string
	sink  *standbySink

	// hasClaimed is set once this process has recorded itself in the shards as the standby's owner. If the shards
	// later name a different owner, another process has taken over.
	hasClaimed bool
	// note says how far the standby cluster has got in applying the backup. Each shard stores such a note, and this
	// field is the local copy.
	note standbyNote
	tail *Tail
}

// NewStandby returns a standby that has not touched the cluster yet.
func NewStandby(kv *client.Client, from Location, o StandbyOptions) *Standby {
	o.Progress = cmp.Or(o.Progress, new(bulk.Progress))
	if o.Log == nil {
		o.Log = func(string) {}
	}
	if o.Etcds == nil {
		o.Etcds = func(context.Context) ([]string, error) { return nil, nil }
	}
	if o.CheckClock == nil {
		o.CheckClock = func(context.Context) error { return nil }
	}
	return &Standby{from: from, options: o, owner: rand.Text()[:12], sink: &standbySink{Client: kv}}
}

// Follow applies the primary's incremental backups as they appear, until ctx ends. It retries after most failures,
// and returns an error only if it cannot continue.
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
		// If the cluster is not a standby yet and a retry cannot help, give up without reporting the error to the
		// cluster. Otherwise a command that was run by mistake would leave an error in `cluster health`.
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

// claim makes this process the only writer of the standby cluster. It reads the standby's progress from the shards,
// and records itself there as the owner. The shards then refuse the writes of every earlier process.
func (s *Standby) claim(ctx context.Context, promoting bool) error {
	found, err := s.sink.read(ctx)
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
	s.sink.begin(found.modeEpoch)
	if note.Primary == "" {
		if note, err = s.firstNote(ctx, found.readOnly); err != nil {
			return err
		}
	}
	note.Owner, note.Promoting = s.owner, promoting
	if err := s.setNote(ctx, note); err != nil {
		return err
	}
	s.hasClaimed = true
	s.tail = &Tail{At: s.from, Identities: s.options.Identities, After: note.At}
	return nil
}

// advanceOrReload applies the next delta to the standby cluster. It returns ErrNoDelta if there is no new delta yet. If
// the delta is missing or corrupt, keys were lost, or a full load is unfinished, it loads all keys from the backup instead.
func (s *Standby) advanceOrReload(ctx context.Context) error {
	if !s.note.Seeded {
		return s.finishLoad(ctx)
	}
	if lacks := s.Status().Lacks; lacks != nil && !s.sink.signs.isAhead() {
		s.report(ctx, nil, false)
		return s.reloadIfSafe(ctx, lacks)
	}
	err := s.advance(ctx)
	if isGap(err) {
		return s.reloadIfSafe(ctx, err)
	}
	return err
}

// advance applies the next incremental backup. It fails with ErrNoDelta if that backup does not exist yet.
func (s *Standby) advance(ctx context.Context) error {
	d, err := s.tail.Next(ctx)
	if err != nil {
		return err
	}
	// A shard whose volume was rolled back would accept the next note, and so claim the deltas that it has lost.
	if err := s.sink.check(ctx); err != nil {
		return err
	}
	attached, err := d.Attachments(ctx)
	if err != nil {
		return err
	}
	applier := &Applier{To: s.sink, Editor: s.sink, From: s.from, Unused: attached.unusedLayouts()}
	applier.ClockLead = s.sink.signs.clockLead()
	applier.Checked = func(ctx context.Context) error { return s.touch(ctx, d, attached) }
	applier.Switch = func(ctx context.Context) error { return s.attach(ctx, attached, Switched) }
	// The incremental backup d can contain edits of collections, and no edit may be applied twice. If this is the
	// first attempt at d, let the applier use the edits directly. After a failed attempt, some edits may already be
	// applied, so the applier rebuilds those collections from the backup files.
	if d.Number > s.note.Touched {
		applier.applied = d.Previous
	}
	if err := applier.Apply(ctx, d, s.options.Progress); err != nil {
		return err
	}
	if err := s.attach(ctx, attached, Final); err != nil {
		return err
	}
	return s.complete(ctx, d)
}

// touch runs before the keys of a delta are written to the standby cluster. It first copies the delta's users and
// namespaces to the cluster.
//
// If the delta has keys, touch then records in the shards that writing has begun. It also raises the shards' key
// versions above those in the delta, so that no version of the primary is reused.
func (s *Standby) touch(ctx context.Context, d *Delta, attached Attachments) error {
	if err := s.options.CheckClock(ctx); err != nil {
		return err
	}
	if err := s.attach(ctx, attached, BeforeKeys); err != nil || len(d.Batches) == 0 {
		return err
	}
	note := s.note
	note.Touched, note.Version = max(note.Touched, d.Number), max(note.Version, d.highestVersion())
	return s.setNote(ctx, note)
}

func (s *Standby) attach(ctx context.Context, changed Attachments, phase Phase) error {
	if len(changed) == 0 {
		return nil
	}
	return s.options.Attached(ctx, changed, phase, func() error { return s.setNote(ctx, s.note) })
}

// complete is called once the incremental backup d is fully applied. It saves that progress in the shards, and
// reports the new status.
func (s *Standby) complete(ctx context.Context, d *Delta) error {
	if err := s.options.CheckClock(ctx); err != nil {
		return err
	}
	note := s.note.at(d)
	note.Seeded, note.Reloading = true, false
	if err := s.setNote(ctx, note); err != nil {
		return err
	}
	s.tail.After = d.link
	s.report(ctx, nil, false)
	return nil
}

// setNote stores the standby's progress in all shards. It also increments the fencing token of the standby's writes
// (Mode.Epoch), so the shards refuse any earlier write that arrives late.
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

// Status returns the standby's progress from this process's memory. It does not ask the cluster.
func (s *Standby) Status() StandbyStatus { return s.note.status(s.sink.signs) }

// Excluded returns the namespaces whose keys the backup leaves out. It reads the list from the manifest of the
// incremental backup that the standby has reached.
func (s *Standby) Excluded(ctx context.Context) (Excluded, error) {
	d, err := readDelta(ctx, s.from, s.note.At.Epoch, s.note.At.Number, nil)
	if err != nil {
		return nil, err
	}
	return d.Excluded, nil
}
