package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/delta"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

const (
	// promoteAttempts is how many times a promotion tries to take control of the standby cluster. A running `miructl
	// standby follow` keeps updating the same record in the shards, so an attempt can lose a race with it.
	promoteAttempts = 10
	// switchPoll is how often a planned switchover to the standby checks whether the primary's last writes have
	// reached the backup.
	switchPoll = 250 * time.Millisecond
)

// PromoteOptions say how far a standby must catch up before it is made writable.
type PromoteOptions struct {
	// Delta, unless it is zero, is the number of an incremental backup. The promotion waits until that backup exists
	// and is applied.
	Delta uint64
	// Force, if not nil, makes the standby writable even if the remaining incremental backups cannot be applied. The
	// function receives the ignored error. With Force, the standby also does not reload, neither at a gap nor after a
	// loss of keys.
	Force func(why error)
	// HalfLoaded lets a forced promotion succeed even if the standby is stuck halfway through reloading all keys from
	// the backup. The cluster then becomes writable with a mixture of old and new data.
	HalfLoaded bool
	// Mixed, if not nil, is called before a forced promotion makes keys of several times writable. Its error ends the
	// promotion. It must use confirm as [StandbyOptions.Attached] does.
	Mixed func(ctx context.Context, confirm func() error) error
}

// Promote applies the remaining incremental backups, and then lets clients write to the standby cluster (B14). It can
// be repeated after any failure.
func (s *Standby) Promote(ctx context.Context, o PromoteOptions) (err error) {
	for range promoteAttempts {
		if err = s.promote(ctx, o); !errors.Is(err, errModeDiffers) {
			break
		}
	}
	if err != nil && s.note.Owner == s.owner {
		s.release(ctx)
	}
	return err
}

func (s *Standby) promote(ctx context.Context, o PromoteOptions) error {
	err := s.claim(ctx, true)
	if errors.Is(err, ErrPromoted) {
		return s.finishPromotion(ctx)
	}
	if err != nil {
		return err
	}
	switch err := s.rollForward(ctx, o); {
	case err == nil:
	case o.Force == nil || ctx.Err() != nil || errors.Is(err, errModeDiffers):
		return err
	case !s.note.Seeded && (!s.note.Reloading || !o.HalfLoaded):
		return err
	default:
		o.Force(err)
	}
	if o.Mixed != nil && s.MayBeMixed() {
		if err := o.Mixed(ctx, func() error { return s.setNote(ctx, s.note) }); err != nil {
			return err
		}
	}
	return s.sink.setMode(ctx, kvpb.ModeKind_MODE_KIND_READ_WRITE, s.note)
}

// MayBeMixed reports whether the keys may not be those of one delta. Keys that have expired early do not count.
func (s *Standby) MayBeMixed() bool {
	signs := s.sink.signs
	return s.note.isMixed() || (signs.known && signs.marks.Recoveries != s.note.Loaded.Recoveries)
}

// rollForward applies all remaining incremental backups. If PromoteOptions.Delta names one that does not exist yet,
// rollForward waits for it. Unless it is forced, it succeeds only if the standby lacks no key (B25).
func (s *Standby) rollForward(ctx context.Context, o PromoteOptions) error {
	for ctx.Err() == nil {
		if o.Force == nil && s.sink.signs.isAhead() {
			return s.Status().Lacks
		}
		s.tail.Final = true
		step := s.advanceOrReload
		if o.Force != nil && s.note.Seeded {
			step = s.advance
		}
		switch err := step(ctx); {
		case errors.Is(err, ErrNoDelta) && s.note.At.Number < o.Delta:
			sleep(ctx, switchPoll)
		case errors.Is(err, ErrNoDelta) && s.note.Touched > s.note.At.Number:
			return fmt.Errorf("delta %d is partly applied, and %s does not have it", s.note.Touched, s.from)
		case errors.Is(err, ErrNoDelta):
			return nil
		case err != nil:
			return err
		}
	}
	return ctx.Err()
}

// finishPromotion completes an interrupted promotion, which has made only some shards of the standby writable. It
// makes the other shards writable too. It applies nothing more from the backup, because that could overwrite new
// values from clients.
func (s *Standby) finishPromotion(ctx context.Context) error {
	found, err := s.sink.read(ctx)
	if err != nil {
		return err
	}
	s.note = found.note
	if !found.following {
		return nil
	}
	s.sink.begin(found.modeEpoch)
	return s.sink.setMode(ctx, kvpb.ModeKind_MODE_KIND_READ_WRITE, s.note)
}

// release gives up control of the standby after a failed promotion, so that `miructl standby follow` can continue. It
// clears Owner and Promoting in each shard's standbyNote. An error is ignored here, because `miructl standby follow`
// would then report the unfinished promotion.
func (s *Standby) release(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	found, err := s.sink.read(ctx)
	if err != nil || found.promoted || found.lostData || slices.ContainsFunc(found.owners, func(o string) bool { return o != s.owner }) {
		return
	}
	found.note.Owner, found.note.Promoting = "", false
	s.sink.begin(found.modeEpoch)
	_ = s.setNote(ctx, found.note)
}

// ClusterMode describes whether the shards of a cluster accept writes.
type ClusterMode struct {
	// Kinds lists the distinct modes of the shards: read-write, read-only or standby. After an interrupted change
	// there can be several.
	Kinds []kvpb.ModeKind
	// Primary is the ID of the cluster that this cluster copies, and Standby is the progress of the copying. Both are
	// set only if this cluster is a standby.
	Primary string
	Standby StandbyStatus
}

// ReadMode asks all shards whether they are read-write, read-only or standby.
func ReadMode(ctx context.Context, kv *client.Client) (m ClusterMode, err error) {
	modes, signs, err := exchangeMode(ctx, kv, nil, 0)
	if err != nil {
		return m, err
	}
	for _, mode := range modes {
		m.Kinds = append(m.Kinds, mode.Kind)
	}
	slices.Sort(m.Kinds)
	m.Kinds = slices.Compact(m.Kinds)
	found, err := stateOfModes(modes)
	if found.following {
		m.Primary, m.Standby = found.note.Primary, found.note.status(signs)
	}
	return m, err
}

var (
	// ErrIsStandby is the error for an attempt to make a standby read-only or writable. A standby must be promoted
	// instead.
	ErrIsStandby = errors.New("the cluster is a standby: miructl standby promote makes it writable")
	// ErrPartlyChanged says that making the cluster read-only or writable has failed, but may have taken effect on
	// some shards.
	ErrPartlyChanged = errors.New("some shards may have the new mode")
)

// ChangeMode makes a cluster read-only or writable. The cluster must not be a standby.
func ChangeMode(ctx context.Context, kv *client.Client, kind kvpb.ModeKind) error {
	modes, err := kv.SetMode(ctx, nil, 0)
	if err != nil {
		return err
	}
	next := &kvpb.Mode{Kind: kind}
	for _, m := range modes {
		if m.Kind == kvpb.ModeKind_MODE_KIND_STANDBY {
			return ErrIsStandby
		}
		// Mode.Epoch is the version number of a shard's mode. Choose a number above that of every shard, and keep the
		// Note of the newest mode. If this cluster was a standby, the Note tells a leftover `miructl standby follow`
		// process that the cluster was promoted.
		if m.Epoch >= next.Epoch {
			next.Epoch, next.Note = m.Epoch+1, m.Note
		}
	}
	// Use at least the current time as Epoch, the version number of the new mode. If all shards have lost their data,
	// the loop above yields only 1. But the number must also exceed the last Epoch that the placement driver
	// remembers.
	next.Epoch = max(next.Epoch, uint64(time.Now().UnixMilli()))
	if err := setMode(ctx, kv, next, 0); err != nil {
		return fmt.Errorf("%w: %w", ErrPartlyChanged, err)
	}
	return nil
}

// NewestDelta returns the last delta at a location. It fails unless the location holds the continuous backup of the
// cluster with the given ID.
func NewestDelta(ctx context.Context, at Location, cluster string) (*Delta, error) {
	chains, err := ReadChains(ctx, at, nil)
	switch {
	case err != nil:
		return nil, err
	case len(chains) == 0 || chains[len(chains)-1].Last.Cluster != cluster:
		return nil, fmt.Errorf("%w of cluster %s in %s: name the location of its miructl backup follow", ErrNoBackup, cluster, at)
	}
	return chains[len(chains)-1].Last, nil
}

// AwaitDelta waits until the continuous backup has caught up with the cluster. It returns a delta that includes all
// writes made before the call, judging by key versions rather than clocks. That delta also has at least the given
// revision of the access policy.
//
// The search starts at the delta "known", which must come from NewestDelta.
func AwaitDelta(ctx context.Context, kv *client.Client, at Location, known *Delta, accessRevision uint64) (*Delta, error) {
	tail := &Tail{At: at, After: known.link}
	d, err := tail.skipAll(ctx)
	if err != nil {
		return nil, err
	}
	d = cmp.Or(d, known)
	now, err := bulk.Retry(ctx, bulk.Options{}, new(bulk.Progress), func() (client.Cut, error) { return kv.CreateHeldCut(ctx) })
	if err != nil {
		return nil, err
	}
	_ = kv.ReleaseCut(ctx, now.Token) // An error is ignored, because the cut expires by itself.
	if d.covers(now.Positions) && d.hasAccess(accessRevision, d.Number) {
		return d, nil
	}
	// Only a final reader is sure to find the highest number. Others withhold a delta during a takeover, and believe most misses.
	ahead := &Tail{At: at, After: d.link, Final: true}
	if _, err := ahead.skipAll(ctx); err != nil {
		return nil, err
	}
	newest := ahead.After.Number
	// Delta newest+1 may have begun before this call. A later one has all writes, whatever its positions are.
	for (d.Number <= newest+1 && !d.covers(now.Positions)) || !d.hasAccess(accessRevision, newest) {
		switch next, err := tail.Next(ctx); {
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case errors.Is(err, ErrNoDelta):
			sleep(ctx, switchPoll)
		case err != nil:
			return nil, err
		default:
			d, tail.After = next, next.link
		}
	}
	return d, nil
}

// hasAccess reports whether the delta d has at least the given revision of the access policy.
//
// A delta of release 0.4 records no revision, so it qualifies only if it certainly began after the caller read the
// revision. "newest" is the number of the last delta that was finished at that time. Delta newest+1 may already have
// begun, so only later deltas qualify.
func (d *Delta) hasAccess(revision, newest uint64) bool {
	if d.AccessRevision == nil {
		return d.Number > newest+1
	}
	return *d.AccessRevision >= revision
}

// covers reports whether the positions prove that the delta d has all writes of a cut. Without history IDs, it
// has to trust the versions.
func (d *Delta) covers(positions []*kvpb.CutPosition) bool {
	own := d.positions()
	for _, want := range positions {
		for _, has := range own {
			overlaps := has.Range.First <= want.Range.Last && want.Range.First <= has.Range.Last
			isOther := has.Position.HistoryId != 0 && !delta.SameHistory(has.Position, want.Position)
			if overlaps && (isOther || has.Position.Version < want.Position.Version) {
				return false
			}
		}
	}
	return true
}
