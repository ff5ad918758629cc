package cut

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Rests remembers until when the shards refuse to hold back writes for the snapshots of some ranges (B30). It lets the
// waiting snapshots of one router try again together, so that they share a hold. Otherwise a new caller could take each
// turn from those that have waited, and a caller that only some shards admit would prolong the rest of those.
//
// The zero value is ready for use. It is not safe for concurrent use.
type Rests struct{ all []rest }

type rest struct {
	ranges []*kvpb.SnapshotRange
	until  time.Time
}

// Add records the WakeAt of a [Work] that has Rests set.
func (r *Rests) Add(s *Snapshot, until time.Time) { r.all = append(r.all, rest{s.Ranges, until}) }

// Until returns the end of the last rest that overlaps the snapshot, or now.
func (r *Rests) Until(s *Snapshot, now time.Time) time.Time {
	r.all = slices.DeleteFunc(r.all, func(each rest) bool { return !each.until.After(now) })
	until := now
	for _, each := range r.all {
		if each.until.After(until) && slices.ContainsFunc(each.ranges, s.overlaps) {
			until = each.until
		}
	}
	return until
}

func (s *Snapshot) overlaps(other *kvpb.SnapshotRange) bool {
	that := keyspace.Between(other.Start, other.End)
	return slices.ContainsFunc(s.Ranges, func(r *kvpb.SnapshotRange) bool { return keyspace.Between(r.Start, r.End).Overlaps(that) })
}
