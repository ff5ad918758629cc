package kv

import (
	"cmp"
	"context"
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

var setGate = calls.Row[*kvpb.SetGateRequest]{Action: "set_gate", Scope: calls.WholeCluster, Administers: true, Audit: effectOfSetGate}

// effectOfSetGate leaves out the loading gate, which each round of a copy sets.
func effectOfSetGate(r *kvpb.SetGateRequest) *guard.Effect {
	if r.Gate.GetEpoch() == 0 || r.Gate.Kind == kvpb.GateKind_GATE_KIND_LOADING {
		return nil
	}
	return &guard.Effect{Target: r.Gate.Kind.String() + " " + string(r.Gate.Prefix)}
}

// SetGate sends a gate to the shards of its prefix (G3). The call is not atomic, and may be repeated.
func (s *Service) SetGate(ctx context.Context, r *kvpb.SetGateRequest) (_ *kvpb.SetGateResponse, err error) {
	call, d := setGate.Admit(ctx, s.calls, r)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	defer func() { call.Done(err) }()
	if d := write.CheckSetGate(r); d != nil {
		return nil, kvpb.Error(d)
	}
	s.config.Guard.NoteSpreadJob(r.Gate.NamespaceId, r.Progress)
	r.Progress = nil
	for deadline := s.calls.Deadline(ctx); ; {
		if set, err := s.setGateOnce(call.Context, r, deadline); set != nil || err != nil {
			return set, err
		}
	}
}

// setGateOnce returns (nil, nil) if a shard splits meanwhile.
func (s *Service) setGateOnce(ctx context.Context, r *kvpb.SetGateRequest, deadline time.Time) (*kvpb.SetGateResponse, error) {
	table, d := s.calls.Dispatcher.Routes()
	if d != nil {
		return nil, kvpb.Error(d)
	}
	shards := dispatch.RoutesOfGate(table, r.Gate)
	responses := make(chan *kvpb.Response, len(shards))
	for _, route := range shards {
		s.calls.Dispatcher.StartGate(ctx, route, r, deadline, func(r *kvpb.Response) { responses <- r })
	}
	all := &kvpb.SetGateResponse{Accepted: true, TimeMs: math.MaxUint64}
	for range shards {
		response, err := calls.AwaitResponse(ctx, responses)
		if response == nil || err != nil {
			return nil, err
		}
		one := response.GetSetGate()
		all.Accepted, all.Losses = all.Accepted && one.Accepted, all.Losses+one.Losses
		all.TimeMs, all.Version = min(all.TimeMs, one.TimeMs), max(all.Version, one.Version)
		if one.Gate.GetEpoch() >= all.Gate.GetEpoch() {
			all.Gate = one.Gate
		}
	}
	return all, nil
}

// recall asks a namespace's former shard for the outcome of a write with plain keys (G9). It returns nil if the write
// has not taken effect there. It then never will, because the gate is closed.
func (s *Service) recall(ctx context.Context, keys *plainkeys.Keyspace, plain *kvpb.Request) *kvpb.Response {
	r, former := proto.CloneOf(plain), keys.OtherLayout()
	anyKey, _ := former.FullKey([]byte{0})
	// The caller may have got its prefix just before the commit. The write then goes to the former shard anyway.
	if !keyspace.InOneShard(anyKey) || cmp.Or(keys.AddToRequest(r), request.Check(r)) != nil || !request.Writes(r) {
		return nil
	}
	table, d := s.calls.Dispatcher.Routes()
	d = cmp.Or(d, guard.From(ctx).Authorize(request.Name(r), r))
	r = proto.CloneOf(plain)
	if d = cmp.Or(d, former.AddToRequest(r)); d != nil {
		return kvpb.ErrorResponse(d)
	}
	responses := make(chan *kvpb.Response, 1)
	s.calls.Dispatcher.StartPinned(guard.ForRecall(ctx), dispatch.Pinned{
		Pin: parts.PinOf(table.Find(anyKey)), Request: write.ToOneShard(r), Deadline: s.calls.Deadline(ctx),
		Respond: func(r *kvpb.Response) { responses <- r },
		Moved: func(*parts.Doubt) {
			responses <- kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_BUSY, "the namespace's former shard has split: retry"))
		},
	})
	stored := <-responses
	if write.FoundNoOutcome(stored.GetError()) {
		return nil
	}
	stored = write.FromOneShard(r.GetTxn(), stored)
	former.RemoveFromResponse(stored)
	return stored
}
