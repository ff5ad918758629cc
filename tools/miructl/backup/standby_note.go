package backup

import (
	"encoding/json"
	"fmt"
	"math/big"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// These are the format versions of standbyNote.
const (
	noteFormat = 1
	// reloadFormat is the format of a standbyNote while the standby reloads all keys from the backup. miructl 0.4
	// refuses this format, and that is its purpose. If that release continued a reload, it would not delete the keys
	// that the backup lacks.
	reloadFormat = 2
)

// standbyNote records the progress of a standby. Each shard stores it as JSON in kvpb.Mode.Note, and keeps it even
// after the standby is promoted.
type standbyNote struct {
	Format uint32 `json:"format"`
	// Primary is the ID of the cluster that the standby copies.
	Primary string `json:"primary"`
	// Owner is the random ID of the miructl process that wrote this record. If two processes compete for the standby,
	// the ID shows which of them has won. Owner is cleared after a failed promotion, so that another process can
	// continue.
	Owner string `json:"owner,omitempty"`
	// Promoting is true once a process has begun to turn the standby into a writable cluster.
	Promoting bool `json:"promoting,omitempty"`
	// At identifies the last incremental backup that was applied to the shard. While the shard is still loading all
	// keys (Seeded is false), At identifies the state that is being loaded.
	At Link `json:"at"`
	// Seeded says that the standby has finished loading a full copy of the primary's data.
	Seeded bool `json:"seeded,omitempty"`
	// TimeMs is the creation time of the incremental backup that the field "At" identifies. IntervalMs is the
	// configured time between two incremental backups.
	TimeMs     int64 `json:"time_ms"`
	IntervalMs int64 `json:"interval_ms"`
	// Touched is the number of the newest incremental backup whose keys the standby may have begun to write.
	Touched uint64 `json:"touched,omitempty"`
	// Version is the highest key version that the primary is known to have assigned.
	Version uint64 `json:"version"`
	// Reloading says that all keys are being loaded again from the backup, so the shard may hold a mixture of old and
	// new data.
	Reloading bool `json:"reloading,omitempty"`
	// Recoveries is a number that changes whenever a shard of the primary is recovered. It comes from the last
	// applied incremental backup. If a later backup has another number, the primary may have lost writes. Release 0.4
	// leaves the field zero.
	Recoveries uint64 `json:"recovery_sum,omitempty"`
	// Loaded has the marks of the standby's own shards from before it last loaded all keys.
	Loaded lossMarks `json:"loaded,omitzero"`
}

// The method "at" returns a copy of n whose position is the given delta.
func (n standbyNote) at(d *Delta) standbyNote {
	n.Format, n.At, n.TimeMs, n.IntervalMs = noteFormat, d.link, d.Time.UnixMilli(), d.IntervalMs
	n.Version = max(n.Version, d.highestVersion())
	n.Recoveries = d.recoveries()
	return n
}

// reloading returns a copy of the progress record n for the start of a full reload. The reload replaces all keys with
// their state at the incremental backup d.
func (n standbyNote) reloading(d *Delta, signs lossSigns) standbyNote {
	n = n.at(d)
	n.Loaded = signs.marks
	n.Format, n.Reloading, n.Seeded, n.Touched = reloadFormat, true, false, 0
	return n
}

// isBehind reports whether the shard with note n has applied less of the backup than the shard with the other note. A
// shard that is reloading all keys counts as behind any shard that is not.
func (n standbyNote) isBehind(other standbyNote) bool {
	if n.Reloading || other.Reloading {
		return !other.Reloading
	}
	return n.At.Number < other.At.Number || (other.Seeded && !n.Seeded)
}

// isMixed reports whether a load or a delta has begun and not ended.
func (n standbyNote) isMixed() bool { return !n.Seeded || n.Touched > n.At.Number }

// precedes reports whether the standby's delta was written before that of c with the given number and time. Numbers
// decide if the location still has the standby's delta. Otherwise it may have been emptied, and count from 1 again.
// A higher version or a later time is the evidence then.
func (n standbyNote) precedes(all []*Chain, c *Chain, number uint64, t time.Time) bool {
	if slices.ContainsFunc(all, func(c *Chain) bool { return c.has(n.At) }) {
		return n.At.Number < number
	}
	return n.Version < c.First.highestVersion() || n.TimeMs < t.UnixMilli()
}

func (n standbyNote) status(signs lossSigns) StandbyStatus {
	s := StandbyStatus{Interval: time.Duration(n.IntervalMs) * time.Millisecond, Lacks: signs.lacking(n)}
	if n.Seeded {
		s.Delta, s.Time = n.At.Number, time.UnixMilli(n.TimeMs).UTC()
	}
	if n.Reloading {
		s.Reloading, s.Time = true, time.UnixMilli(n.TimeMs).UTC()
	}
	return s
}

// standbyState summarizes the modes of all shards. The modes can differ if miructl was killed during an update, or if a
// shard was recovered from an older state.
type standbyState struct {
	// modeEpoch is the highest Mode.Epoch of any shard. Mode.Epoch is the version number of a shard's kvpb.Mode. It
	// grows whenever the standby saves its progress, or the shard becomes writable or read-only.
	modeEpoch uint64
	// note says how much of the backup all shards have applied, so it comes from the shard that is furthest behind.
	// Only its fields Touched and Version are upper bounds, and hold the maximum over all shards.
	note standbyNote
	// Each shard stores the ID of the miructl process that controls the standby. "owners" lists these IDs for the
	// most recently updated shards. The IDs can differ if two processes have competed for the standby.
	owners []string
	// promoting is true if a process has begun to turn the standby into a writable cluster. It is set if any of the
	// most recently updated shards says so.
	promoting bool
	// promoted is true if some shard has stopped being a standby. "following" is true if some shard still is one.
	promoted, following bool
	// readOnly is true if some shard has that mode.
	readOnly bool
	// lostData is true if some shard of the standby cluster seems to have lost its data. One sign is a shard that has
	// no standbyNote, although the backup was already loaded. The other sign is that two shards name different
	// primary clusters.
	lostData bool
}

func stateOfModes(modes []*kvpb.Mode) (s standbyState, err error) {
	for _, m := range modes {
		s.modeEpoch = max(s.modeEpoch, m.Epoch)
		s.readOnly = s.readOnly || m.Kind == kvpb.ModeKind_MODE_KIND_READ_ONLY
	}
	seeded := false
	for _, m := range modes {
		if len(m.Note) == 0 {
			continue
		}
		var n standbyNote
		if err := json.Unmarshal(m.Note, &n); err != nil || (n.Format != noteFormat && n.Format != reloadFormat) {
			return s, fmt.Errorf("%w: a shard has a note that this miructl cannot read; use a newer one", ErrNoStandby)
		}
		if m.Epoch == s.modeEpoch {
			s.owners = append(s.owners, n.Owner)
			s.promoting = s.promoting || n.Promoting
		}
		s.following = s.following || m.Kind == kvpb.ModeKind_MODE_KIND_STANDBY
		s.promoted = s.promoted || m.Kind != kvpb.ModeKind_MODE_KIND_STANDBY
		s.lostData = s.lostData || (s.note.Primary != "" && n.Primary != s.note.Primary)
		seeded = seeded || n.Seeded
		touched, version := max(s.note.Touched, n.Touched), max(s.note.Version, n.Version)
		if s.note.Primary == "" || n.isBehind(s.note) {
			s.note = n
		}
		s.note.Touched, s.note.Version = touched, version
	}
	s.lostData = s.lostData || (seeded && slices.ContainsFunc(modes, func(m *kvpb.Mode) bool { return len(m.Note) == 0 }))
	return s, nil
}

// highestVersion returns the highest key version that any shard had reached when this incremental backup was taken.
// No key in the backup has a higher version.
func (d *Delta) highestVersion() (version uint64) {
	for _, p := range d.Positions {
		version = max(version, p[3])
	}
	return version
}

// recoveries computes a number that changes whenever a shard of the primary is recovered, but not when a shard
// splits. The number is the sum of 2^-generation over all shards, modulo a prime.
//
// A recovery raises one shard's generation, and so changes the sum. A split replaces a shard with two shards of the
// next generation. Each contributes half as much, so the sum stays the same.
func (d *Delta) recoveries() uint64 {
	prime := new(big.Int).SetUint64(1<<64 - 59)
	half := new(big.Int).ModInverse(big.NewInt(2), prime)
	sum := new(big.Int)
	for _, p := range d.Positions {
		generation := new(big.Int).SetUint64(p[2])
		sum.Add(sum, new(big.Int).Exp(half, generation, prime))
	}
	return sum.Mod(sum, prime).Uint64()
}
