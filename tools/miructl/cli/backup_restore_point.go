package cli

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/tools/miructl/backup"
)

// restoreSource is what backup restore reads: one backup, or a point of a continuous one.
type restoreSource struct {
	// The flags.
	at            string
	shiftExpiries bool
	identities    *identityFlag

	contents backup.Contents
	bytes    int64
	excluded backup.Excluded
	point    *backup.Point // nil for a single backup
	release  func()        // ends the hold on the point's files; may be nil
}

// open checks the files, and returns the attachments.
func (s *restoreSource) open(ctx context.Context, r *restoreRun) (backup.Attachments, error) {
	at, err := parseMoment(s.at, time.Now().In(localZone()))
	if err != nil {
		return nil, misuse{fmt.Errorf("--at %.80q: %w", s.at, err)}
	}
	ids, err := s.identities.read()
	if err != nil {
		return nil, err
	}
	m, err := backup.ReadManifest(ctx, r.from)
	if isFollowed(ctx, r.from, err) {
		return s.openPoint(ctx, r, ids, at)
	}
	if err != nil {
		return nil, err
	}
	if at != latestMoment || s.shiftExpiries {
		return nil, misuse{fmt.Errorf("%s holds one backup, of %s: --at and --shift-expiries need one of backup follow", r.from, m.Started.Format(time.RFC3339))}
	}
	m.Identities = ids
	s.contents, s.bytes, s.excluded = m.In(r.from), m.Bytes, m.Excluded
	return m.Unlock(ctx, r.from)
}

func (s *restoreSource) openPoint(ctx context.Context, r *restoreRun, ids backup.Identities, at time.Time) (backup.Attachments, error) {
	chains, err := backup.ReadChains(ctx, r.from, ids)
	if err != nil {
		return nil, err
	}
	if s.point, err = backup.PointAt(ctx, chains, at); err != nil {
		return nil, err
	}
	last := s.point.Last
	noteGap(r.shortfalls, chains, last, at)
	if err := r.shortfalls.err("nothing was restored"); err != nil {
		return nil, err
	}
	s.point.Warn = func(message string) { warnf(r.cmd, "%s", message) }
	if !r.options.DryRun {
		s.release = s.point.Hold(ctx)
	}
	s.contents, s.bytes, s.excluded = s.point, s.point.Bytes(), last.Excluded
	if s.shiftExpiries {
		s.point.ShiftMs = uint64(max(0, time.Since(last.Time).Milliseconds()))
	}
	r.cmd.PrintErrf("restoring the state of %s, %v ago\n", last.Time.In(localZone()).Format(backup.TimeFormat), time.Since(last.Time).Round(time.Second))
	return s.point.Attachments(ctx)
}

// minGap keeps a slow delta from counting as a gap if the interval is very short.
const minGap = 2 * time.Second

// noteGap adds a shortfall if the delta that a restore has found is too old to stand for the time at.
func noteGap(to *shortfalls, chains []*backup.Chain, found *backup.Delta, at time.Time) {
	isLast := func(c *backup.Chain) bool { return c.Last.Link() == found.Link() }
	reached := found.Time.In(localZone()).Format(backup.TimeFormat)
	switch gap := at.Sub(found.Time); {
	case gap >= time.Millisecond && slices.ContainsFunc(chains[:len(chains)-1], isLast):
		to.addf("the nearest state is of %s, where a chain ends, and no later chain has a base by the time asked for (see backup ls)", reached)
	case at != latestMoment && gap > max(minGap, 2*found.Interval()):
		to.addf("the nearest state is of %s, %v before --at, because the backup has no delta in between", reached, gap.Round(time.Second))
	}
}

// moment is the time of a point, or zero.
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
