package callstream

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Serving configures and runs the server side of a Stream. The server may answer calls in any order. Answers that are
// ready at the same time are sent in one message.
type Serving struct {
	// Name, such as "store 3", identifies the server in its shutdown notice (GoAway).
	Name string
	// MaxInflight bounds the number of unanswered calls on one stream.
	MaxInflight int
	// Budget, if not nil, bounds the memory of unsent responses. Cost returns how many bytes a response counts
	// against that budget. The server must acquire those bytes before it calls Answers.Respond. The stream releases
	// them.
	Budget *budget.Budget
	Cost   func(*kvpb.Response) int
	// Backlog, if not nil, bounds the memory of the unanswered calls of all streams together. The first few calls of
	// each stream are exempt. While this budget is full, a stream must answer earlier calls before it reads more.
	Backlog *budget.Budget
	// Parts, if not nil, counts the operations of a call for Backlog. The server must then answer with Answers.RespondTo.
	Parts func(*kvpb.Request) int
	// Stopping is closed when the process stops.
	Stopping <-chan struct{}
	// Abort may be nil. Closing this channel ends the stream with an error, and the unanswered calls get the outcome
	// Lost.
	Abort <-chan struct{}
	// Start begins to process a batch of calls, and must not block. The server must answer each call exactly once
	// with Answers.Respond. It may do so after Start has returned.
	Start func(ctx context.Context, calls []*kvpb.Request, answers *Answers)
	// Opened, if not nil, is invoked for each new stream before any call is read. The server may keep the *Answers,
	// and use its Notify method to send unsolicited messages. The returned function is invoked when the stream ends.
	Opened func(answers *Answers) (closed func())
}

// Serve serves one stream. A new goroutine reads and starts the calls, and the calling goroutine writes the answers.
// If the client exceeds its limits or does not read its answers, Serve pauses reading, which keeps the memory
// bounded.
func (s *Serving) Serve(stream grpc.BidiStreamingServer[kvpb.Requests, kvpb.Responses]) error {
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	answers := newAnswers(ctx, s)
	defer answers.close()
	if s.Opened != nil {
		closed := s.Opened(answers)
		defer closed()
	}
	go s.read(ctx, stream, answers) // This goroutine exits when the stream ends, which happens soon after Serve returns.

	for {
		if open, err := answers.await(); !open {
			return err
		}
		Gather(answers.queued)
		if err := answers.flush(stream); err != nil {
			return err
		}
		if answers.drained() {
			return answers.failure()
		}
	}
}

// await waits until there may be answers to send, or until the stream ends. The error is nil after a graceful stop.
func (a *Answers) await() (open bool, err error) {
	for {
		select {
		case <-a.wake:
			return true, nil
		case <-a.stopping:
			a.stopping = nil
			a.goAway(a.server.Name)
			a.quiet = time.After(linger)
		case <-a.quiet:
			if a.idle() {
				return false, nil
			}
			a.quiet = time.After(linger)
		case <-a.server.Abort:
			return false, status.Errorf(codes.Unavailable, "the %s cannot answer its open requests; see miructl cluster health", a.server.Name)
		case <-a.ctx.Done():
			return false, a.ctx.Err()
		}
	}
}

func (s *Serving) read(ctx context.Context, stream grpc.BidiStreamingServer[kvpb.Requests, kvpb.Responses], answers *Answers) {
	for {
		message, err := stream.Recv()
		if err != nil {
			answers.end(err)
			return
		}
		if !s.startAll(ctx, message.Requests, answers) {
			return
		}
	}
}

// startAll starts all calls of a message, as many at a time as the limits on calls in flight allow. It returns false
// if the stream has ended.
func (s *Serving) startAll(ctx context.Context, calls []*kvpb.Request, answers *Answers) bool {
	for len(calls) > 0 {
		n := answers.reserve(calls)
		if n == 0 {
			return false
		}
		s.Start(ctx, calls[:n:n], answers)
		calls = calls[n:]
	}
	return true
}
