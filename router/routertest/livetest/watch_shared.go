package livetest

import (
	"context"
	"testing"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// onSharedStream names a test of package watch. In its subtests BeginWatch uses KV.Watches instead of KV.Watch.
const onSharedStream = "TestWatchesBehaveAlikeOnASharedStream/"

// SharedStream is a call of KV.Watches.
type SharedStream struct {
	Wire    grpc.BidiStreamingClient[kvpb.WatchesRequest, kvpb.WatchesResponse]
	pending []*kvpb.WatchMessage
}

// OpenShared opens a call of KV.Watches and sends the controls.
func (h *Fixture) OpenShared(ctx context.Context, t *testing.T, controls ...*kvpb.WatchControl) *SharedStream {
	t.Helper()
	wire, err := h.KV.Watches(ctx)
	if err == nil {
		err = wire.Send(&kvpb.WatchesRequest{Controls: controls})
	}
	if err != nil {
		t.Fatal(err)
	}
	return &SharedStream{Wire: wire}
}

// Next returns the next message without acknowledging it. The end of a watch is an error.
func (s *SharedStream) Next() (*kvpb.WatchMessage, error) {
	for len(s.pending) == 0 {
		response, err := s.Wire.Recv()
		if err != nil {
			return nil, err
		}
		s.pending = response.Messages
	}
	m := s.pending[0]
	s.pending = s.pending[1:]
	if m.End != nil {
		return m, kvpb.Error(m.End)
	}
	return m, nil
}

// Recv returns and acknowledges the next response.
func (s *SharedStream) Recv() (*kvpb.WatchResponse, error) {
	m, err := s.Next()
	if err != nil {
		return nil, err
	}
	read := &kvpb.WatchControl{Id: m.Id, ReadBytes: uint32(m.Response.SizeVT())}
	_ = s.Wire.Send(&kvpb.WatchesRequest{Controls: []*kvpb.WatchControl{read}}) // the next Recv reports a failure
	return m.Response, nil
}
