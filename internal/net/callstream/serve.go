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

// Serving is the server side of a Stream. It reads calls, and writes their answers in any order. The answers that are
// ready at the same time share a message.
type Serving struct {
	// Name, such as "store 3", identifies the server in its shutdown notice (GoAway).
	Name string
	// MaxInflight bounds the calls of one stream whose answers were not sent.
	MaxInflight int
	// Budget, if not nil, bounds the memory of unsent responses. Before the Start function calls Respond, it must
	// acquire the number of bytes that the Cost function returns for the response. The stream releases those bytes.
	Budget *budget.Budget
	Cost   func(*kvpb.Response) int
	// Backlog, if not nil, is charged for the stream's unanswered calls beyond the first few. While this budget is
	// full, the stream reads further calls only as the answers to earlier calls are sent.
	Backlog *budget.Budget
	// Stopping is closed when the process stops.
	Stopping <-chan struct{}
	// Abort may be nil. Closing this channel ends the stream with an error, and the unanswered calls get the outcome
	// Lost.
	Abort <-chan struct{}
	// Start begins a batch of calls without blocking. Answers.Respond must be called exactly once for each of them.
	Start func(ctx context.Context, calls []*kvpb.Request, answers *Answers)
	// Opened, if not nil, is called before a stream's first call is read. It may keep its argument to send notices.
	// The returned function is called when the stream ends.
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
	go s.read(ctx, stream, answers) // ends with the stream, soon after this function returns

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

// await waits until the writer has work, or the stream ends. The error is nil after a graceful stop.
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

// startAll starts the calls of a message together, as far as there is room. It returns false if the stream has ended.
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
