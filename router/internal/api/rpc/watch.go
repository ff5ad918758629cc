package rpc

import (
	"time"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/net/vtcodec"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/kv"
	"github.com/miruvor/miruvor/router/internal/request/watch"
)

// Watch sends changes until the client ends the call. A client that does not read falls behind,
// and later catches up or gets HISTORY_GONE.
func (s *service) Watch(r *kvpb.WatchRequest, stream grpc.ServerStreamingServer[kvpb.WatchResponse]) error {
	inState, send := false, s.watchSender(stream)
	return s.config.Watches.Watch(stream.Context(), r, watch.Sink{Budget: s.responses.budget, Send: func(m *kvpb.WatchResponse, charged int) error {
		inState = (inState || m.StateBegins) && !m.StateComplete
		if inState {
			return s.sendState(stream, m, charged)
		}
		return send(m, charged)
	}})
}

// watchSender returns a function that sends a message of watches. The stream's own memory covers those that are not charged.
func (s *service) watchSender(stream grpc.ServerStream) func(m vtcodec.Message, charged int) error {
	var queue vtcodec.SendQueue
	return func(m vtcodec.Message, charged int) error {
		if charged > 0 {
			return stream.SendMsg(vtcodec.Charge(m, s.responses.budget, charged))
		}
		admitted, err := queue.Admit(stream.Context(), m)
		if err != nil {
			return err
		}
		return stream.SendMsg(admitted)
	}
}

// sendState sends some of the current records with which a watch begins. It gives up after kv.LongSendTimeout.
//
// The records come from a scan, and a router runs only a limited number of scans. Without the timeout, clients that
// stop reading could block all other scans forever.
func (s *service) sendState(stream grpc.ServerStream, m *kvpb.WatchResponse, charged int) error {
	own := &kvpb.WatchResponse{Changes: append([]*kvpb.Change(nil), m.Changes...), StateBegins: m.StateBegins, WholeCommits: m.WholeCommits}
	taken := make(chan error, 1)
	go func() { taken <- stream.SendMsg(vtcodec.Charge(own, s.responses.budget, charged)) }()
	select {
	case err := <-taken:
		return err
	case <-time.After(kv.LongSendTimeout):
		return watch.UnreadState(kv.LongSendTimeout)
	}
}

// Watches runs the watches that the client starts on one stream, until the client ends that stream.
func (s *service) Watches(stream grpc.BidiStreamingServer[kvpb.WatchesRequest, kvpb.WatchesResponse]) error {
	send := s.watchSender(stream)
	return s.config.Watches.Serve(stream.Context(), watch.Stream{
		Receive: stream.Recv, Budget: s.responses.budget, StateTimeout: kv.LongSendTimeout,
		Send: func(message []byte, charged int) error { return send(encoded(message), charged) },
	})
}

// encoded is a message that is already marshalled, so that the gRPC codec only has to copy it.
type encoded []byte

func (e encoded) SizeVT() int { return len(e) }

func (e encoded) MarshalToSizedBufferVT(to []byte) (int, error) { return copy(to, e), nil }
