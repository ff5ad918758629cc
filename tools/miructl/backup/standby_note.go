package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"math/big"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// These are the format versions of a standbyNote.
const (
	noteFormat = 1
	// reloadFormat is used only during a reload. Release 0.4 refuses it, which is intended: that release would
	// complete the load without deleting the surplus keys.
	reloadFormat = 2
)

// standbyNote records the progress of a standby. It is stored as JSON in the mode of each shard, and stays there after
// a promotion.
type standbyNote struct {
	Format uint32 `json:"format"`
	// Primary is the ID of the cluster that the standby copies.
	Primary string `json:"primary"`
	// Owner is the random ID of the process that has written the note, so that two processes never set equal modes. A
	// failed promotion leaves it empty.
	Owner string `json:"owner,omitempty"`
	// Promoting says that a promotion has begun.
	Promoting bool `json:"promoting,omitempty"`
	// At is the delta whose state the shard has. Unless Seeded is set, the shard is still loading that state.
	At Link `json:"at"`
	// Seeded says that a first load or a reload is complete.
	Seeded bool `json:"seeded,omitempty"`
	// TimeMs and IntervalMs are the time and the interval of the delta that the field At names.
	TimeMs     int64 `json:"time_ms"`
	IntervalMs int64 `json:"interval_ms"`
	// Touched is the number of the newest delta of which some keys may be written.
	Touched uint64 `json:"touched,omitempty"`
	// Version is the highest version that the primary is known to have assigned.
	Version uint64 `json:"version"`
	// Reloading says that the shard may still hold keys of an earlier state.
	Reloading bool `json:"reloading,omitempty"`
	// Recoveries is the result of Delta.recoveries for the delta that the field At names. Release 0.4 leaves it zero.
	Recoveries uint64 `json:"recovery_sum,omitempty"`
}

// at returns a copy of the note that refers to a delta.
func (n standbyNote) at(d *Delta) standbyNote {
	n.Format, n.At, n.TimeMs, n.IntervalMs = noteFormat, d.link, d.Time.UnixMilli(), d.IntervalMs
	n.Version = max(n.Version, d.highestVersion())
	n.Recoveries = d.recoveries()
	return n
}

// reloading returns a copy of the note. The copy says that all keys are being loaded again, as of the given delta.
func (n standbyNote) reloading(d *Delta) standbyNote {
	n = n.at(d)
	n.Format, n.Reloading, n.Seeded, n.Touched = reloadFormat, true, false, 0
	return n
}

// isBehind reports whether this note describes less progress than another. A reloading note is behind any other.
func (n standbyNote) isBehind(other standbyNote) bool {
	if n.Reloading || other.Reloading {
		return !other.Reloading
	}
	return n.At.Number < other.At.Number || other.Seeded && !n.Seeded
}

func (n standbyNote) status() StandbyStatus {
	s := StandbyStatus{Interval: time.Duration(n.IntervalMs) * time.Millisecond}
	if n.Seeded {
		s.Delta, s.Time = n.At.Number, time.UnixMilli(n.TimeMs).UTC()
	}
	if n.Reloading {
		s.Reloading, s.Time = true, time.UnixMilli(n.TimeMs).UTC()
	}
	return s
}

// standbyState summarizes the modes of all shards. The modes can differ if a process has died while it set them, or if
// a shard was recovered from an older state.
type standbyState struct {
	// modeEpoch is the highest mode epoch of any shard.
	modeEpoch uint64
	// note is the progress of the shard that is furthest behind. Its fields Touched and Version, however, are the
	// highest of all shards.
	note standbyNote
	// owners lists the IDs of the processes that have set the modes with the highest epoch.
	owners []string
	// promoting says that one of the notes with the highest mode epoch announces a promotion.
	promoting bool
	// promoted says that some shard with a standbyNote is no longer in standby mode. The field following says that
	// some shard is still in that mode.
	promoted, following bool
	// lostData says that a shard has no note although a state was loaded, or that two shards name different primaries.
	lostData bool
}

func readStandby(ctx context.Context, kv *client.Client) (standbyState, error) {
	modes, err := kv.SetMode(ctx, nil, 0)
	if err != nil {
		return standbyState{}, err
	}
	return stateOfModes(modes)
}

func stateOfModes(modes []*kvpb.Mode) (s standbyState, err error) {
	for _, m := range modes {
		s.modeEpoch = max(s.modeEpoch, m.Epoch)
	}
	seeded := false
	for _, m := range modes {
		if len(m.Note) == 0 {
			continue
		}
		var n standbyNote
		if err := json.Unmarshal(m.Note, &n); err != nil || n.Format != noteFormat && n.Format != reloadFormat {
			return s, fmt.Errorf("%w: a shard has a note that this miructl cannot read; use a newer one", ErrNoStandby)
		}
		if m.Epoch == s.modeEpoch {
			s.owners = append(s.owners, n.Owner)
			s.promoting = s.promoting || n.Promoting
		}
		s.following = s.following || m.Kind == kvpb.ModeKind_MODE_KIND_STANDBY
		s.promoted = s.promoted || m.Kind != kvpb.ModeKind_MODE_KIND_STANDBY
		s.lostData = s.lostData || s.note.Primary != "" && n.Primary != s.note.Primary
		seeded = seeded || n.Seeded
		touched, version := max(s.note.Touched, n.Touched), max(s.note.Version, n.Version)
		if s.note.Primary == "" || n.isBehind(s.note) {
			s.note = n
		}
		s.note.Touched, s.note.Version = touched, version
	}
	s.lostData = s.lostData || seeded && slices.ContainsFunc(modes, func(m *kvpb.Mode) bool { return len(m.Note) == 0 })
	return s, nil
}

// highestVersion returns an upper bound of the versions of all keys in the delta's cut.
func (d *Delta) highestVersion() (version uint64) {
	for _, p := range d.Positions {
		version = max(version, p[3])
	}
	return version
}

// recoveries returns a number that changes whenever a shard of the primary is recovered, and does not change when a
// shard splits. It is the sum of 2^-generation over all shards, modulo a prime. A recovery raises one generation, and
// so changes the sum. A split replaces one summand by two of half its value, wherever it cuts.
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
