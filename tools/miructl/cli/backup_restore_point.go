package cli

import (
	"context"
	"fmt"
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
	point    *backup.Point // nil for a single backup
}

// open checks the files, and returns the attachments.
func (s *restoreSource) open(ctx context.Context, r *restoreRun) (backup.Attachments, error) {
	at, err := parseMoment(s.at, time.Now())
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
	s.contents, s.bytes = m.In(r.from), m.Bytes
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
	s.contents, s.bytes = s.point, s.point.Bytes()
	if s.shiftExpiries {
		s.point.ShiftMs = uint64(max(0, time.Since(last.Time).Milliseconds()))
	}
	r.cmd.PrintErrf("restoring the state of %s, %v ago\n", last.Time.Local().Format(backup.TimeFormat), time.Since(last.Time).Round(time.Second))
	if gap := at.Sub(last.Time); at != latestMoment && gap > 2*time.Duration(last.IntervalMs)*time.Millisecond {
		warnf(r.cmd, "that is %v before --at, because the backup has no delta in between: see backup ls", gap.Round(time.Second))
	}
	return s.point.Attachments(ctx)
}

// moment is the time of a point, or zero.
func (s *restoreSource) moment() time.Time {
	if s.point == nil {
		return time.Time{}
	}
	return s.point.Last.Time
}

func (s *restoreSource) close() {
	if s.point != nil {
		s.point.Close()
	}
}
