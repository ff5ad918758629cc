package job

import (
	"context"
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
	excluded backup.Excluded
	point    *backup.Point // the state to restore from a continuous backup; nil for any other backup
	release  func()        // allows the backup's files to be pruned again; may be nil
}

// openSource opens the backup and checks its files. It returns the backup's metadata.
func (r *Restore) openSource(ctx context.Context) (backup.Attachments, error) {
	m, err := backup.ReadManifest(ctx, r.From)
	if isFollowed(ctx, r.From, err) {
		return r.openPoint(ctx)
	}
	if err != nil {
		return nil, err
	}
	if r.At != backup.Latest || r.ShiftExpiries {
		return nil, exit.Misuse(fmt.Errorf("%s holds one backup, of %s: --at and --shift-expiries need one of backup follow", r.From, m.Started.Format(time.RFC3339)))
	}
	m.Identities, r.source.taken = r.Identities, m.Started
	r.source.contents, r.source.bytes, r.source.excluded = m.In(r.From), m.Bytes, m.Excluded
	return m.Unlock(ctx, r.From)
}

func (r *Restore) openPoint(ctx context.Context) (backup.Attachments, error) {
	s := &r.source
	chains, err := backup.ReadChains(ctx, r.From, r.Identities)
	if err != nil {
		return nil, err
	}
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
