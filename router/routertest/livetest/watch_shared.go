package livetest

import (
	"context"
	"testing"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// onSharedStream is the name of a test in package watch. Within that test, BeginWatch uses the gRPC method
// KV.Watches, which carries many watches on one stream, instead of KV.Watch.
const onSharedStream = "TestWatchesBehaveAlikeOnASharedStream/"

// SharedStream is a call of KV.Watches.
type SharedStream struct {
	Wire    grpc.BidiStreamingClient[kvpb.WatchesRequest, kvpb.WatchesResponse]
	pending []*kvpb.WatchMessage
}

// OpenShared opens a KV.Watches stream, which can carry many watches. It sends the given control messages, each of
// which starts, acknowledges or ends one watch.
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

// Next returns the next message without acknowledging it. If the message ends a watch, Next also returns the reason
// as an error.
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
	// The error can be ignored, because the next Recv fails too if the stream is broken.
	_ = s.Wire.Send(&kvpb.WatchesRequest{Controls: []*kvpb.WatchControl{read}})
	return m.Response, nil
}
