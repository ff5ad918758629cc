package fsmtest

import (
	"errors"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// feedPage returns the shard's next changes, for a watch. It answers at once, even if the request asks to wait for a
// change. The caller holds s.mu.
func (s *Store) feedPage(r *kvpb.FeedPageRequest, generation uint32) *kvpb.Response {
	if v := r.Value; v != nil {
		value, err := fsm.ReadKeptValue(s.shard.view, v.Number, v.Version)
		invariant.NoError(err, "read a kept value")
		return &kvpb.Response{Answer: &kvpb.Response_FeedPage{FeedPage: &kvpb.FeedPageResponse{Value: value}}}
	}
	if r.KeepValues && !s.currentHistory().Values.Keeping {
		s.shard.Apply(command.Command{Kind: command.FeedKeepValues, Number: 1}, s.nowMs())
	}
	if !s.currentHistory().Recording {
		s.shard.Apply(command.Command{Kind: command.FeedSet, Number: 1}, s.nowMs())
	}
	history := s.currentHistory()
	page := &kvpb.FeedPageResponse{Reached: &kvpb.FeedPosition{Generation: generation, Version: history.Version}, MarksCommits: true}
	if r.After != nil {
		var err error
		page, err = fsm.ReadPage(s.shard.view, history, fsm.QueryOf(r, generation))
		if errors.Is(err, fsm.ErrHistoryGone) {
			return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_HISTORY_GONE, "shard %v no longer has these changes", s.shard.id))
		}
		invariant.NoError(err, "read a page of changes")
	}
	page.CanFilter, page.RecordedBytes = true, history.RecordedBytes()
	return &kvpb.Response{Answer: &kvpb.Response_FeedPage{FeedPage: page}}
}

func (s *Store) currentHistory() fsm.History {
	if h := s.shard.machine.TakeHistory(); h != nil {
		s.history = *h
	}
	return s.history
}

// ForgetHistory stops the shard from recording its writes for watches. The next request from a watch restarts the
// recording. A write in between leaves a gap in the history, and no watch can resume from before the gap.
func (s *Store) ForgetHistory() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shard.Apply(command.Command{Kind: command.FeedSet}, s.nowMs())
}
