package fsmtest

import (
	"errors"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/partition"
)

// pin is a frozen copy of this fake store's data. It is the store's part of a cut.
type pin struct {
	store      *Store
	generation uint32
}

// Cut serves the requests that create, read or release a cut or a snapshot. It returns nil for any other request. The argument "as"
// is the store ID to put into responses.
//
// This fake does not pause writes, so a test must not write while a cut is being created.
func (s *Store) Cut(as ident.StoreID, r *kvpb.Request) *kvpb.Response {
	if step := r.GetCutStep(); step != nil {
		response := s.takeStep(step, r.GetTarget().GetEpoch().GetGeneration())
		response.Store = uint64(as)
		return &kvpb.Response{Answer: &kvpb.Response_CutStep{CutStep: response}}
	}
	page, get := r.GetPinPage(), r.GetPinGet()
	if page == nil && get == nil {
		return nil
	}
	s.mu.Lock()
	p, found := s.pins[page.GetCut()+get.GetCut()]
	s.mu.Unlock()
	switch {
	case !found:
		return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_CUT_LOST, "shard %v has no such pin", s.shard.id))
	case get != nil:
		got := p.store.Do(&kvpb.Request{Call: &kvpb.Request_Get{Get: get.Get}})
		if got.GetError() != nil {
			return got
		}
		return &kvpb.Response{Answer: &kvpb.Response_PinGet{PinGet: got.GetGet()}}
	case len(page.CountedNamespace) > 0:
		got := p.store.Do(&kvpb.Request{Call: &kvpb.Request_Counters{Counters: &kvpb.CountersRequest{Namespaces: [][]byte{page.CountedNamespace}}}})
		return &kvpb.Response{Answer: &kvpb.Response_PinPage{PinPage: &kvpb.ScanPageResponse{Counters: got.GetCounters()}}}
	case page.Page != nil:
		got := p.store.Do(&kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: page.Page}})
		return &kvpb.Response{Answer: &kvpb.Response_PinPage{PinPage: got.GetScanPage()}}
	}
	return p.changed(page.ChangedAfter)
}

func (s *Store) takeStep(step *kvpb.CutStepRequest, generation uint32) *kvpb.CutStepResponse {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case step.HoldHistory:
		s.shard.Apply(command.Command{Kind: command.FeedSet, Number: s.now().Add(time.Hour).UnixMilli()}, s.nowMs())
	case step.Step == kvpb.CutStep_CUT_STEP_RELEASE:
		delete(s.pins, step.Cut)
	case step.Step == kvpb.CutStep_CUT_STEP_PIN, step.Step == kvpb.CutStep_CUT_STEP_SNAPSHOT_PIN, step.Step == kvpb.CutStep_CUT_STEP_SNAPSHOT_TAKE:
		now := s.now()
		copied := &Store{now: func() time.Time { return now }, shard: s.shard.child(s.shard.id, s.hashes), hashes: s.hashes}
		if s.pins == nil {
			s.pins = map[uint64]pin{}
		}
		s.pins[step.Cut] = pin{copied, generation}
		if h, state := s.shard.machine.History(), s.shard.machine.State(); step.Owner != 0 || h.IsHeld(s.nowMs()) {
			return &kvpb.CutStepResponse{Position: &kvpb.FeedPosition{Generation: generation, Version: state.Version()}}
		}
	}
	return &kvpb.CutStepResponse{}
}

func (p pin) changed(after *kvpb.CutPosition) *kvpb.Response {
	s := p.store
	s.mu.Lock()
	defer s.mu.Unlock()
	hashes := partition.Range{First: partition.Hash(after.Range.First), Last: partition.Hash(after.Range.Last)}
	pinned := fsm.Pinned{View: s.shard.view, History: s.shard.machine.History(), TimeMs: s.nowMs()}
	page, err := pinned.ReadChanged(fsm.PageQuery{After: after.Position.Version, Hashes: hashes, Generation: p.generation}, func(int) bool { return true })
	if errors.Is(err, fsm.ErrHistoryGone) {
		return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_HISTORY_GONE, "shard %v no longer has these changes", s.shard.id))
	}
	invariant.NoError(err, "read a page of changed records")
	return &kvpb.Response{Answer: &kvpb.Response_PinPage{PinPage: page}}
}
