package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/bulk"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

var (
	// ErrPromoted says that the cluster was a standby, and is none any more.
	ErrPromoted = errors.New("the cluster has been promoted")
	// ErrTakenOver says that another process applies the deltas.
	ErrTakenOver = errors.New("another miructl standby follow has taken the cluster over: run only one")
	// ErrNoStandby says that the cluster is no standby, or cannot be one.
	ErrNoStandby = errors.New("the cluster is no usable standby")
	// ErrDiverged says that a reload may discard acknowledged writes, so the operator must decide.
	ErrDiverged = errors.New("the primary was recovered, and may lack writes that the standby has: miructl standby reload discards them")

	errPromoting = errors.New("a promotion has begun: if it was interrupted, run miructl standby promote again")
)

const (
	// standbyPolls is how often per interval a standby looks for the next delta.
	standbyPolls = 10
	// standbyRetry is the pause after a failure.
	standbyRetry = time.Second
	// maxGapRetry bounds the pause at a gap, which doubles. Each attempt may read a whole base.
	maxGapRetry = 30 * time.Second
)

// StandbyOptions configure a Standby.
type StandbyOptions struct {
	// Cluster is the ID of the standby.
	Cluster    string
	Identities Identities
	// Attached applies the users and namespaces of a delta, if they have changed. It must call confirm between
	// reading the cluster's and replacing them, which fails if another process has taken over.
	Attached func(ctx context.Context, changed Attachments, confirm func() error) error
	// Report gets the state after each delta and each failure.
	Report func(context.Context, StandbyStatus)
	// Log, if set, is told why a reload begins, and which namespaces a load leaves without keys.
	Log func(message string)
	// Progress counts what is read and written.
	Progress *bulk.Progress
}

// StandbyStatus says how far a standby has got.
type StandbyStatus struct {
	// Delta is the number of the last one that is wholly applied, and Time its moment. Both are zero
	// until the first state is loaded.
	Delta    uint64
	Time     time.Time
	Interval time.Duration
	// Reloading says that the cluster holds parts of two states. Delta is then zero, and Time that of the newer.
	Reloading bool
	// Err is why it has not advanced. Stopped says that it never will.
	Err     error
	Stopped bool
}

// Standby applies a chain to a cluster that refuses the writes of clients (B12 to B15). One goroutine uses it.
//
// All its state is in the modes of the shards, so any process can continue, and the progress cannot outlive
// the data. Each change of the mode takes the next epoch, and writes carry the epoch that all shards have
// accepted last. That refuses the writes of every earlier process, and this one's own late ones. The steps are:
//
//  1. claim reads the modes, and sets one that names this process.
//  2. finishLoad loads the newest state of the chain, unless that was done before (standby_load.go).
//  3. advance applies the next delta. Before it, it raises the versions above those of the delta. After
//     it, it notes the progress. If that delta is lost, passGap loads a newer base.
//
// Any failure leads back to step 1. A promotion takes the same steps until no delta is left.
type Standby struct {
	from    Location
	options StandbyOptions
	owner   string
	sink    *standbySink

	hasClaimed bool
	note       standbyNote // as in the sink's mode
	tail       *Tail
}

// NewStandby returns a standby that has not touched the cluster yet.
func NewStandby(kv *client.Client, from Location, o StandbyOptions) *Standby {
	o.Progress = cmp.Or(o.Progress, new(bulk.Progress))
	if o.Log == nil {
		o.Log = func(string) {}
	}
	return &Standby{from: from, options: o, owner: rand.Text()[:12], sink: &standbySink{Client: kv}}
}

// Follow applies deltas until ctx ends, or with an error until it cannot go on.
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
		// A wrong command should fail at once, and leave nothing in the health of a cluster that is no standby.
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

// claim takes the cluster from any earlier process.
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

// advanceOrReload brings the cluster to a newer state, or fails with ErrNoDelta.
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
	if d.Number > s.note.Touched { // otherwise a collection may have its edit already
		applier.applied = d.Previous
	}
	if err := applier.Apply(ctx, d, s.options.Progress); err != nil {
		return err
	}
	return s.complete(ctx, d)
}

// touch precedes the first write of a delta's keys.
func (s *Standby) touch(ctx context.Context, d *Delta) error {
	if err := s.attach(ctx, d.Attachments); err != nil || len(d.Batches) == 0 {
		return err
	}
	note := s.note
	note.Touched, note.Version = max(note.Touched, d.Number), max(note.Version, d.highestVersion())
	return s.setNote(ctx, note)
}

func (s *Standby) attach(ctx context.Context, read func(context.Context) (Attachments, error)) error {
	changed, err := read(ctx)
	if err != nil || len(changed) == 0 {
		return err
	}
	return s.options.Attached(ctx, changed, func() error { return s.setNote(ctx, s.note) })
}

// complete notes that the cluster has all of a delta.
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

// Status says what the cluster held when this process last saw it.
func (s *Standby) Status() StandbyStatus { return s.note.status() }

// Excluded returns the namespaces whose keys the state of Status lacks. It reads them from the location.
func (s *Standby) Excluded(ctx context.Context) (Excluded, error) {
	d, err := readDelta(ctx, s.from, s.note.At.Epoch, s.note.At.Number, nil)
	if err != nil {
		return nil, err
	}
	return d.Excluded, nil
}
