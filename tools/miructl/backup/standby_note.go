package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// noteFormat is the version of a standbyNote.
const noteFormat = 1

// standbyNote is the note in the mode of a standby's shard. A promotion leaves it there.
type standbyNote struct {
	Format uint32 `json:"format"`
	// Primary is the ID of the cluster that is copied.
	Primary string `json:"primary"`
	// Owner is drawn by each process, so that no two set equal modes. A promotion that fails leaves it empty.
	Owner     string `json:"owner,omitempty"`
	Promoting bool   `json:"promoting,omitempty"`
	// At is the delta whose state the shard has, or is loading unless Seeded is set.
	At         Link  `json:"at"`
	Seeded     bool  `json:"seeded,omitempty"`
	TimeMs     int64 `json:"time_ms"`
	IntervalMs int64 `json:"interval_ms"`
	// Touched is the highest number of a delta of which something may be written.
	Touched uint64 `json:"touched,omitempty"`
	// Version is the highest that the primary is known to have given.
	Version uint64 `json:"version"`
}

func (n standbyNote) at(d *Delta) standbyNote {
	n.Format, n.At, n.TimeMs, n.IntervalMs = noteFormat, d.link, d.Time.UnixMilli(), d.IntervalMs
	n.Version = max(n.Version, d.highestVersion())
	return n
}

func (n standbyNote) isBehind(other standbyNote) bool {
	return n.At.Number < other.At.Number || other.Seeded && !n.Seeded
}

func (n standbyNote) status() StandbyStatus {
	s := StandbyStatus{Interval: time.Duration(n.IntervalMs) * time.Millisecond}
	if n.Seeded {
		s.Delta, s.Time = n.At.Number, time.UnixMilli(n.TimeMs).UTC()
	}
	return s
}

// standbyState is what the modes of all shards say together. They differ after a process has died while it
// set them, or after a shard was recovered from an older state.
type standbyState struct {
	epoch uint64 // the highest
	// note is that of the shard which is furthest behind, with the highest Touched and Version of all.
	note standbyNote
	// owners and promoting are of the highest epoch.
	owners    []string
	promoting bool
	// promoted says that some shard has left the standby's mode, and following that some shard has it.
	promoted, following bool
	// lostData says that a shard has no note, although the first state was loaded.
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
		s.epoch = max(s.epoch, m.Epoch)
	}
	seeded := false
	for _, m := range modes {
		if len(m.Note) == 0 {
			continue
		}
		var n standbyNote
		if err := json.Unmarshal(m.Note, &n); err != nil || n.Format != noteFormat {
			return s, fmt.Errorf("%w: a shard has a note that this miructl cannot read; use a newer one", ErrNoStandby)
		}
		if m.Epoch == s.epoch {
			s.owners = append(s.owners, n.Owner)
			s.promoting = s.promoting || n.Promoting
		}
		s.following = s.following || m.Kind == kvpb.ModeKind_MODE_KIND_STANDBY
		s.promoted = s.promoted || m.Kind != kvpb.ModeKind_MODE_KIND_STANDBY
		seeded = seeded || n.Seeded
		touched, version := max(s.note.Touched, n.Touched), max(s.note.Version, n.Version)
		if s.note.Primary == "" || n.isBehind(s.note) {
			s.note = n
		}
		s.note.Touched, s.note.Version = touched, version
	}
	s.lostData = seeded && slices.ContainsFunc(modes, func(m *kvpb.Mode) bool { return len(m.Note) == 0 })
	return s, nil
}

// highestVersion bounds the versions of all keys in the delta's cut.
func (d *Delta) highestVersion() (version uint64) {
	for _, p := range d.Positions {
		version = max(version, p[3])
	}
	return version
}
