package store

import (
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// resumeSplits loads the splits of the previous boot, and returns the spaces that they still need. It queues a
// reviewSplit task for each split. That task starts the children if the parent has already applied the entry that
// completes the split.
func (s *Store) resumeSplits(rows []*localpb.Replica) (spaces []engine.Space, err error) {
	records, err := s.config.Local.Splits()
	if err != nil {
		return nil, fmt.Errorf("read the splits: %w", err)
	}
	for _, record := range records {
		x := &split{parent: record.Parent, record: record, stage: pdpb.SplitStage_SPLIT_STAGE_FAILED}
		x.reason = s.whyCopyLost(x, rows)
		if x.reason == "" {
			err := s.resumeCopy(x)
			// If the copied data is corrupt, replace x by a failed split that has no spaces. The startup later drops
			// the corrupt spaces, because nothing refers to them.
			if errors.Is(err, engine.ErrDamaged) {
				x = &split{parent: record.Parent, record: record, stage: pdpb.SplitStage_SPLIT_STAGE_FAILED, reason: err.Error()}
			} else if err != nil {
				return nil, fmt.Errorf("resume the split of shard %v: %w", x.id(), err)
			}
			spaces = append(spaces, x.trackSpace, x.children[0].space, x.children[1].space)
		}
		s.assignWorker(record.Parent) // The parent's replica may be gone.
		a := s.workerOf(x.id()).applier
		a.addSplit(x)
		a.queueReview(x)
	}
	return spaces, nil
}

// whyCopyLost checks, after a restart, the data that a split has copied for its children. It returns the reason why
// that data is unusable, or "" if the split can go on.
func (s *Store) whyCopyLost(x *split, rows []*localpb.Replica) string {
	exists := func(space uint32) bool { return slices.Contains(s.config.Engine.Spaces(), engine.Space(space)) }
	switch {
	case s.config.Suspect != nil:
		return "its disk has lost synced data"
	case len(x.record.Copies) == 0:
		return "it restarted before the copy was complete"
	case !inCatalogue(rows, engine.Space(x.record.ParentSpace)):
		return "a snapshot replaced its replica"
	}
	complete := exists(x.record.TrackSpace)
	for i, c := range x.record.Copies {
		complete = complete && (exists(c.Space) || s.lifecycleOf(x.childID(i)).phase != phaseBuilding)
	}
	if !complete {
		return "it had given up the copy before a restart"
	}
	return ""
}

func (s *Store) resumeCopy(x *split) error {
	x.stage = pdpb.SplitStage_SPLIT_STAGE_COPIED
	x.trackSpace, x.parentSpace = engine.Space(x.record.TrackSpace), engine.Space(x.record.ParentSpace)
	for i, c := range x.record.Copies {
		if s.lifecycleOf(x.childID(i)).phase == phaseBuilding {
			x.children[i].space = engine.Space(c.Space)
		}
	}
	return s.openTrack(x)
}

func (s *Store) openTrack(x *split) error {
	view, err := s.config.Engine.View(x.trackSpace)
	if err != nil {
		return err
	}
	defer view.Release()
	x.track, err = fsm.OpenTrack(view)
	if err == nil {
		x.backlog.Store(x.track.Backlog())
	}
	return err
}
