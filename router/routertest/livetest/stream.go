package livetest

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// KVStream is the client's end of the streaming gRPC method KV.Stream.
type KVStream = grpc.BidiStreamingClient[kvpb.Requests, kvpb.Responses]

// Stream opens a gRPC stream of requests and responses (KV.Stream) to the router.
func (h *Fixture) Stream(t testing.TB) KVStream {
	t.Helper()
	s, err := h.KV.Stream(Within(t, time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// NumberedGets returns n gets with consecutive IDs, starting at the given ID. Each get reads "key" followed by its
// ID.
func NumberedGets(first, n int) *kvpb.Requests {
	m := &kvpb.Requests{}
	for i := range n {
		id := uint64(first + i)
		m.Requests = append(m.Requests, &kvpb.Request{
			Id: id, Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: fmt.Append(nil, "key", id)}},
		})
	}
	return m
}

// CollectResponses reads n responses and returns them by ID.
func CollectResponses(t testing.TB, s KVStream, n int) map[uint64]*kvpb.Response {
	t.Helper()
	answers := map[uint64]*kvpb.Response{}
	for len(answers) < n {
		m, err := s.Recv()
		if err != nil {
			t.Fatalf("after %d answers of %d: %v", len(answers), n, err)
		}
		for _, r := range m.Responses {
			if answers[r.Id] != nil {
				t.Fatalf("two answers to request %d", r.Id)
			}
			answers[r.Id] = r
		}
	}
	return answers
}
