package kv

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/shard/write"
)

var (
	setMode      = calls.Row[*kvpb.SetModeRequest]{Action: "set_mode", Scope: calls.Anywhere, Administers: true, Audit: effectOfSetMode}
	standbyWrite = calls.Row[*kvpb.StandbyWriteRequest]{Action: "standby_write", Scope: calls.WholeCluster, Administers: true}
	// A backup of a standby reads the modes, so that needs no more rights than a cut.
	readMode = calls.Row[*kvpb.SetModeRequest]{
		Action: "set_mode", Scope: calls.Anywhere, Ranges: func(*kvpb.SetModeRequest) []calls.Range { return []calls.Range{{Right: access.Read}} },
	}
)

// effectOfSetMode leaves out the standby mode, which the process that feeds a standby sets again and again.
func effectOfSetMode(r *kvpb.SetModeRequest) *guard.Effect {
	if r.Mode == nil || r.Mode.Kind == kvpb.ModeKind_MODE_KIND_STANDBY {
		return nil
	}
	return &guard.Effect{Target: r.Mode.Kind.String()}
}

// SetMode sends a cluster mode, such as standby, to all shards (B12). The call is not atomic, and may be repeated.
func (s *Service) SetMode(ctx context.Context, r *kvpb.SetModeRequest) (_ *kvpb.SetModeResponse, err error) {
	row := &setMode
	if r.Mode == nil && r.VersionFloor == 0 {
		row = &readMode
	}
	call, d := row.Admit(ctx, s.calls, r)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	defer func() { call.Done(err) }()
	if d := write.CheckSetMode(r); d != nil {
		return nil, kvpb.Error(d)
	}
	r.WantsLossSigns = true
	for deadline := s.calls.Deadline(ctx); ; {
		modes, err := s.askShards(ctx, r, deadline)
		if modes != nil || err != nil {
			return modes, err
		}
	}
}

// askShards sends a SetModeRequest to every shard. Each shard answers with its resulting mode. askShards returns these
// modes without duplicates. If a shard splits meanwhile, the result is (nil, nil), and the caller must try again.
func (s *Service) askShards(ctx context.Context, r *kvpb.SetModeRequest, deadline time.Time) (*kvpb.SetModeResponse, error) {
	table, d := s.calls.Dispatcher.Routes()
	if d != nil {
		return nil, kvpb.Error(d)
	}
	responses := make(chan *kvpb.Response, len(table.Routes()))
	for _, route := range table.Routes() {
		s.calls.Dispatcher.StartPinned(guard.Trusted(ctx), dispatch.Pinned{
			Pin: parts.PinOf(route), Request: &kvpb.Request{Call: &kvpb.Request_SetMode{SetMode: r}}, Deadline: deadline,
			Respond: func(r *kvpb.Response) { responses <- r }, Moved: func(*parts.Doubt) { responses <- nil },
		})
	}
	all := &kvpb.SetModeResponse{LossSigns: &kvpb.LossSigns{}}
	for range table.Routes() {
		response, err := calls.AwaitResponse(ctx, responses)
		if response == nil || err != nil {
			s.mode.observe(all.Modes, false)
			return nil, err
		}
		mode := response.GetSetMode()
		all.LossSigns, mode.LossSigns = addLossSigns(all.LossSigns, mode.LossSigns), nil
		if !slices.ContainsFunc(all.Modes, func(m *kvpb.Mode) bool { return proto.Equal(m, mode) }) {
			all.Modes = append(all.Modes, mode)
		}
	}
	s.mode.observe(all.Modes, true)
	return all, nil
}

// addLossSigns returns nil if a store has sent none, because the sums would otherwise change with the leaders.
func addLossSigns(a, b *kvpb.LossSigns) *kvpb.LossSigns {
	if a == nil || b == nil {
		return nil
	}
	return &kvpb.LossSigns{TimeMs: max(a.TimeMs, b.TimeMs), Resets: a.Resets + b.Resets, Recoveries: a.Recoveries + b.Recoveries}
}

// StandbyWrite writes to a standby cluster, which refuses ordinary writes. Shards accept the write only if r.Epoch
// equals the number that was last set with SetMode. This keeps a delayed write from replacing a newer one (B13).
func (s *Service) StandbyWrite(ctx context.Context, r *kvpb.StandbyWriteRequest) (*kvpb.StandbyWriteResponse, error) {
	call, d := standbyWrite.Admit(ctx, s.calls, r)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	ctx = guard.ForWriter(call.Context, r.Epoch)
	switch {
	case r.Epoch == 0:
	case r.GetBatchWrite() != nil && !r.GetBatchWrite().Atomic:
		got, err := s.BatchWrite(ctx, r.GetBatchWrite())
		return &kvpb.StandbyWriteResponse{Answer: &kvpb.StandbyWriteResponse_BatchWrite{BatchWrite: withoutValues(got)}}, err
	case r.GetLoad() != nil:
		got, err := s.Load(ctx, r.GetLoad())
		return &kvpb.StandbyWriteResponse{Answer: &kvpb.StandbyWriteResponse_Load{Load: got}}, err
	case r.GetBatchLoad() != nil:
		got, err := s.BatchLoad(ctx, r.GetBatchLoad())
		return &kvpb.StandbyWriteResponse{Answer: &kvpb.StandbyWriteResponse_BatchLoad{BatchLoad: got}}, err
	case r.GetEdit() != nil:
		got, err := s.edit(ctx, r.GetEdit())
		return &kvpb.StandbyWriteResponse{Answer: &kvpb.StandbyWriteResponse_Edit{Edit: got}}, err
	}
	return nil, kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "a standby's write needs an epoch, and a load, an edit or a batch that is not atomic")
}

// withoutValues removes the keys' previous values from the response to a batch of writes. The response is then so
// small that it need not count against the memory limit on unread responses.
func withoutValues(r *kvpb.BatchWriteResponse) *kvpb.BatchWriteResponse {
	for _, answer := range r.GetAnswers() {
		if previous := write.ResultOf(answer).Previous; previous != nil {
			previous.OmitValue()
		}
	}
	return r
}
