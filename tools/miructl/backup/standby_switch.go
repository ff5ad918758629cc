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
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

const (
	// promoteAttempts bounds how often a promotion calls Standby.claim. A running `miructl standby follow` may change
	// the mode concurrently, which makes that call fail.
	promoteAttempts = 10
	// switchPoll is the interval at which a planned switch looks for the delta that it waits for.
	switchPoll = 250 * time.Millisecond
)

// PromoteOptions say what a promotion waits for, and what it accepts.
type PromoteOptions struct {
	// Delta, unless it is zero, is the number of a delta that must be applied. The promotion waits for it.
	Delta uint64
	// Force, if set, makes the promotion succeed even if the remaining deltas cannot be applied, and is then called
	// with the reason. A forced promotion begins no reload.
	Force func(why error)
	// HalfLoaded lets a forced promotion also accept a reload that cannot be completed.
	HalfLoaded bool
}

// Promote applies the remaining deltas and lets clients write (B14). It can be repeated after any failure.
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
	return s.sink.setMode(ctx, kvpb.ModeKind_MODE_KIND_READ_WRITE, s.note)
}

// rollForward applies all remaining deltas. If PromoteOptions.Delta names a delta, it also waits for that delta.
func (s *Standby) rollForward(ctx context.Context, o PromoteOptions) error {
	for ctx.Err() == nil {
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

// finishPromotion makes the shards writable that an interrupted promotion has left in standby mode. It writes no key,
// because clients may already have written to the other shards.
func (s *Standby) finishPromotion(ctx context.Context) error {
	found, err := readStandby(ctx, s.sink.Client)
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

// release gives up this process's ownership of the standby after a failed promotion, so that `miructl standby follow`
// can continue. If the release fails too, that command reports that a promotion has begun.
func (s *Standby) release(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	found, err := readStandby(ctx, s.sink.Client)
	if err != nil || found.promoted || found.lostData || slices.ContainsFunc(found.owners, func(o string) bool { return o != s.owner }) {
		return
	}
	found.note.Owner, found.note.Promoting = "", false
	s.sink.begin(found.modeEpoch)
	_ = s.setNote(ctx, found.note)
}

// ClusterMode describes whether the shards of a cluster accept writes.
type ClusterMode struct {
	// Kinds lists the distinct modes of the shards. After an interrupted change there can be several.
	Kinds []kvpb.ModeKind
	// Primary and Standby are set only if the cluster is a standby.
	Primary string
	Standby StandbyStatus
}

// ReadMode asks all shards for their modes.
func ReadMode(ctx context.Context, kv *client.Client) (m ClusterMode, err error) {
	modes, err := kv.SetMode(ctx, nil, 0)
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
		m.Primary, m.Standby = found.note.Primary, found.note.status()
	}
	return m, err
}

var (
	// ErrIsStandby says that only a promotion may change the cluster's mode.
	ErrIsStandby = errors.New("the cluster is a standby: miructl standby promote makes it writable")
	// ErrPartlyChanged is wrapped by the error of a change of the mode that may have reached some shards.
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
		// Keep the newest note. If `miructl standby follow` is still running, it learns from the note that the
		// cluster was promoted.
		if m.Epoch >= next.Epoch {
			next.Epoch, next.Note = m.Epoch+1, m.Note
		}
	}
	// The placement driver remembers the highest mode epoch, even if all shards have lost their data and report zero.
	// Using the current time as a lower bound keeps the new epoch above the remembered epoch.
	next.Epoch = max(next.Epoch, uint64(time.Now().UnixMilli()))
	if err := setMode(ctx, kv, next, 0); err != nil {
		return fmt.Errorf("%w: %w", ErrPartlyChanged, err)
	}
	return nil
}

// NewestDelta returns the last delta of a location. It fails unless the location is the continuous backup of this
// cluster.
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

// AwaitDelta waits for a delta that has all writes up to now, and all changes of the access policy up to the given
// revision. It compares the versions of the shards, and so depends on no clock. The search starts at the given delta,
// which must be a result of NewestDelta.
func AwaitDelta(ctx context.Context, kv *client.Client, at Location, known *Delta, accessRevision uint64) (*Delta, error) {
	tail := &Tail{At: at, After: known.link}
	d, err := tail.skipAll(ctx)
	if err != nil {
		return nil, err
	}
	d = cmp.Or(d, known)
	newest := d.Number
	now, err := bulk.Retry(ctx, bulk.Options{}, new(bulk.Progress), func() (client.Cut, error) { return kv.CreateHeldCut(ctx) })
	if err != nil {
		return nil, err
	}
	_ = kv.ReleaseCut(ctx, now.Token) // an unreleased cut expires
	for !d.covers(now.Positions) || !d.hasAccess(accessRevision, newest) {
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

// hasAccess reports whether the delta has all changes of the access policy up to a revision. The argument newest is
// the number of the last delta that existed after that revision was read.
//
// A delta of release 0.4 names no revision. It counts only if it surely began after the revision was read. Delta
// newest+1 does not count, because it may already have been in progress.
func (d *Delta) hasAccess(revision, newest uint64) bool {
	if d.AccessRevision == nil {
		return d.Number > newest+1
	}
	return *d.AccessRevision >= revision
}

// covers reports whether the delta's cut has at least the version of each position, in every range of hashes.
func (d *Delta) covers(positions []*kvpb.CutPosition) bool {
	for _, want := range positions {
		for _, has := range d.Positions {
			overlaps := has[0] <= uint64(want.Range.Last) && uint64(want.Range.First) <= has[1]
			if overlaps && has[3] < want.Position.Version {
				return false
			}
		}
	}
	return true
}
