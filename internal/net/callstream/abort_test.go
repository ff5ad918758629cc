package callstream

import (
	"context"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// endlessCalls is a caller that always has another call.
type endlessCalls struct {
	grpc.BidiStreamingServer[kvpb.Requests, kvpb.Responses]
}

func (endlessCalls) Context() context.Context { return context.Background() }

func (endlessCalls) Recv() (*kvpb.Requests, error) {
	return &kvpb.Requests{Requests: []*kvpb.Request{{Id: 1}}}, nil
}

func TestAbortEndsAStreamWhoseCallsAreNeverAnswered(t *testing.T) {
	abort := make(chan struct{}, 1)
	s := Serving{MaxInflight: 1, Abort: abort, Start: func(context.Context, []*kvpb.Request, *Answers) { abort <- struct{}{} }}
	if err := s.Serve(endlessCalls{}); status.Code(err) != codes.Unavailable {
		t.Errorf("the stream has ended with %v", err)
	}
}
