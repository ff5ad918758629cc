package job

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// restoreSource is what a restore reads: a single backup, or a point in time of a continuous backup.
type restoreSource struct {
	contents backup.Contents
	bytes    int64
	taken    time.Time
	cluster  string
	excluded backup.Excluded
	point    *backup.Point // the state to restore from a continuous backup; nil for any other backup
	release  func()        // allows the backup's files to be pruned again; may be nil
}

// separateKinds is the remedy for a location with both kinds of backups.
const separateKinds = "move the single one (manifest.json, miruvor* and part-*) to a location of its own"

// openSource opens the backup and checks its files. It returns the backup's metadata.
func (r *Restore) openSource(ctx context.Context) (backup.Attachments, error) {
	kinds, err := backup.KindsAt(ctx, r.From)
	if err != nil {
		return nil, err
	}
	if !kinds.Continuous {
		return r.openSingle(ctx)
	}
	chains, err := backup.ReadChains(ctx, r.From, r.Identities)
	switch {
	case kinds.Single && r.At.Equal(backup.Latest) && errors.Is(err, backup.ErrDamaged):
		r.Shortfalls.Addf("the continuous backup beside the single one may be newer: %v", err)
		if err := r.Shortfalls.Err("nothing was restored"); err != nil {
			return nil, err
		}
		return r.openSingle(ctx)
	case err != nil:
		return nil, err
	case !kinds.Single:
		return r.openPoint(ctx, chains)
	case len(chains) == 0:
		r.Terminal.Warnf("%s also holds a continuous backup without any delta, so this restore takes the single one", r.From)
		return r.openSingle(ctx)
	}
	return r.openEither(ctx, chains)
}

// openEither chooses in a location that holds both kinds of backups. A time names a state of the continuous one.
// Without a time it takes the newer backup, and an older state only as a shortfall.
func (r *Restore) openEither(ctx context.Context, chains []*backup.Chain) (backup.Attachments, error) {
	takes := func(which string) {
		r.Terminal.Warnf("%s holds both a continuous and a single backup, and this restore takes %s; %s", r.From, which, separateKinds)
	}
	if r.At != backup.Latest {
		takes("the continuous one, because of --at")
		return r.openPoint(ctx, chains)
	}
	newest := chains[len(chains)-1]
	m, err := backup.ReadManifest(ctx, r.From)
	switch {
	case err != nil:
		r.Shortfalls.Addf("the single backup beside the continuous one may be newer: %v", err)
		return r.openPoint(ctx, chains)
	case newest.DamagedEnd() != nil && m.Started.After(newest.Last.Time):
		r.Shortfalls.Addf("the continuous backup beside the single one may be newer: %v", newest.DamagedEnd())
	case m.Started.After(newest.Last.Time):
	case len(newest.Bases) == 0 && !slices.ContainsFunc(chains, func(c *backup.Chain) bool { return len(c.Bases) > 0 && c.Last.Time.After(m.Started) }):
		r.Shortfalls.Addf("the continuous backup beside the single one is newer, but has no base")
	default:
		takes("the continuous one, which is newer than the single one of " + m.Started.In(r.Zone).Format(backup.TimeFormat))
		return r.openPoint(ctx, chains)
	}
	if err := r.Shortfalls.Err("nothing was restored"); err != nil {
		return nil, err
	}
	takes(fmt.Sprintf("the single one of %s, while the continuous one ends at %s",
		m.Started.In(r.Zone).Format(backup.TimeFormat), newest.Last.Time.In(r.Zone).Format(backup.TimeFormat)))
	return r.openSingle(ctx)
}

func (r *Restore) openSingle(ctx context.Context) (backup.Attachments, error) {
	m, err := backup.ReadManifest(ctx, r.From)
	if err != nil {
		return nil, err
	}
	if r.At != backup.Latest || r.ShiftExpiries {
		return nil, exit.Misuse(fmt.Errorf("%s holds one backup, of %s: --at and --shift-expiries need one of backup follow", r.From, m.Started.Format(time.RFC3339)))
	}
	m.Identities, r.source.taken, r.source.cluster = r.Identities, m.Started, m.Cluster
	r.source.contents, r.source.bytes, r.source.excluded = m.In(r.From), m.Bytes, m.Excluded
	return m.Unlock(ctx, r.From)
}

func (r *Restore) openPoint(ctx context.Context, chains []*backup.Chain) (_ backup.Attachments, err error) {
	s := &r.source
	if s.point, err = backup.PointAt(ctx, chains, r.At); err != nil {
		return nil, err
	}
	last := s.point.Last
	r.noteGap(chains, last)
	if other := s.point.Alternative; other != nil {
		r.Shortfalls.Addf("the clocks were set back, and showed that time twice: choose --at %s for delta %d, or --at %s for delta %d",
			last.Time.Format(backup.TimeFormat), last.Number, other.Time.Format(backup.TimeFormat), other.Number)
	}
	if err := r.Shortfalls.Err("nothing was restored"); err != nil {
		return nil, err
	}
	bulk.WarnIfTempDirIsInMemory(r.Terminal.Warnf)
	s.point.Warn = func(message string) { r.Terminal.Warnf("%s", message) }
	if !r.Options.DryRun {
		s.release = s.point.Hold(ctx)
	}
	s.contents, s.bytes, s.excluded, s.taken = s.point, s.point.Bytes(), last.Excluded, last.Time
	s.cluster = last.Cluster
	if r.ShiftExpiries {
		s.point.ShiftMs = uint64(max(0, time.Since(last.Time).Milliseconds()))
	}
	r.Terminal.Notef("restoring the state of %s, %v ago", last.Time.In(r.Zone).Format(backup.TimeFormat), time.Since(last.Time).Round(time.Second))
	return s.point.Attachments(ctx)
}

// noteGap adds a warning to r.Shortfalls if the backup has a gap at the requested time, r.At. The restore then uses
// the last state before the gap.
func (r *Restore) noteGap(chains []*backup.Chain, found *backup.Delta) {
	isLast := func(c *backup.Chain) bool { return c.Last.Link() == found.Link() }
	reached := found.Time.In(r.Zone).Format(backup.TimeFormat)
	switch gap := r.At.Sub(found.Time); {
	case gap >= time.Millisecond && slices.ContainsFunc(chains[:len(chains)-1], isLast):
		r.Shortfalls.Addf("the nearest state is of %s, where a chain ends, and no later chain has a base by the time asked for (see backup ls)", reached)
	case r.At != backup.Latest && !found.StandsFor(r.At):
		r.Shortfalls.Addf("the nearest state is of %s, %v before --at, because the backup has no delta in between", reached, gap.Round(time.Second))
	}
}

// moment returns the time to which a continuous backup is restored. It returns zero if the backup is not continuous.
func (s *restoreSource) moment() time.Time {
	if s.point == nil {
		return time.Time{}
	}
	return s.point.Last.Time
}

func (s *restoreSource) close() {
	if s.release != nil {
		s.release()
	}
	if s.point != nil {
		s.point.Close()
	}
}
