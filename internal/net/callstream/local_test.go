package callstream_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// localServer takes one connection, and leaves its calls to the test. It is read after synctest.Wait.
type localServer struct {
	stream          *callstream.Stream
	answers         *callstream.Answers
	started         chan *kvpb.Request
	stopping, abort chan struct{}
	closed          bool
	sent            int
}

func withLocalServer(t *testing.T, test func(*testing.T, *localServer)) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := &localServer{started: make(chan *kvpb.Request, 8), stopping: make(chan struct{}), abort: make(chan struct{})}
		serving := &callstream.Serving{
			MaxInflight: 2, Stopping: s.stopping, Abort: s.abort,
			Start: func(_ context.Context, calls []*kvpb.Request, _ *callstream.Answers) {
				for _, c := range calls {
					s.started <- c
				}
			},
			Opened: func(a *callstream.Answers) func() {
				s.answers = a
				return func() { s.closed = true }
			},
		}
		s.stream = start(t, callstream.Config{Open: func(ctx context.Context) (callstream.Wire, error) {
			if s.answers != nil {
				return nil, errors.New("the server is gone")
			}
			return serving.Connect(ctx), nil
		}})
		test(t, s)
	})
}

func (s *localServer) Sent() { s.sent++ }

func (*localServer) Tenant() work.Tenant { return work.Tenant{} }

func (s *localServer) answer(r *kvpb.Request, value []byte) {
	s.answers.RespondFor(s, r.SizeVT(), &kvpb.Response{Id: r.Id, Answer: &kvpb.Response_Get{Get: &kvpb.GetResponse{Value: value}}})
}

func TestALocalServerSharesNoBytesWithItsCaller(t *testing.T) {
	withLocalServer(t, func(t *testing.T, s *localServer) {
		c := send(t, s.stream, "key")
		r := <-s.started
		s.answer(r, r.GetGet().Key)
		c.wait(t)
		clear(r.GetGet().Key)
		if c.key() != "key" || string(c.Response.GetGet().Value) != "key" {
			t.Errorf("the server has changed %q or %v", c.key(), c.Response)
		}
	})
}

// blockedOwner keeps the reader of its stream until it is closed.
type blockedOwner chan struct{}

func (o blockedOwner) Settled(*callstream.Call) { <-o }

func TestALocalServerBoundsItsCallsAndNeverWaitsForAnOwner(t *testing.T) {
	withLocalServer(t, func(t *testing.T, s *localServer) {
		first, owner := newCall("a", time.Minute), make(blockedOwner)
		first.Owner = owner
		s.stream.Send(&first.Call)
		s.answer(<-s.started, nil)
		synctest.Wait()
		for _, key := range []string{"b", "c", "d"} {
			send(t, s.stream, key)
		}
		for range 2 {
			s.answer(<-s.started, make([]byte, 3<<20)) // two messages
		}
		synctest.Wait()
		if len(s.started) != 0 || s.sent != 1 {
			t.Errorf("with unread answers, %d further calls have started and %d answers count as sent", len(s.started), s.sent)
		}
		close(owner)
		synctest.Wait()
		if len(s.started) != 1 || s.sent != 3 {
			t.Errorf("%d further calls have started and %d answers count as sent", len(s.started), s.sent)
		}
	})
}

func TestAnUnansweredLocalCallHasAnUnknownOutcome(t *testing.T) {
	for name, end := range map[string]func(*localServer){
		"deadline": func(*localServer) { time.Sleep(time.Minute) }, // on the fake clock
		"abort":    func(s *localServer) { close(s.abort) },
		"close":    func(s *localServer) { s.stream.Close() },
	} {
		withLocalServer(t, func(t *testing.T, s *localServer) {
			c := send(t, s.stream, "key")
			r := <-s.started
			end(s)
			c.wait(t)
			synctest.Wait()
			s.answer(r, nil)
			synctest.Wait()
			if c.Fate != callstream.Lost || c.times.Load() != 1 || s.sent != 1 || s.closed == (name == "deadline") {
				t.Errorf("%s: fate %v, settled %d times, %d answers released, closed: %v", name, c.Fate, c.times.Load(), s.sent, s.closed)
			}
		})
	}
}

func TestAStoppingLocalServerAnswersItsOpenCalls(t *testing.T) {
	withLocalServer(t, func(t *testing.T, s *localServer) {
		c := send(t, s.stream, "key")
		r := <-s.started
		close(s.stopping)
		time.Sleep(time.Second) // on the fake clock
		if err := s.stream.Err(); !errors.Is(err, callstream.ErrStopping) {
			t.Errorf("new calls get %v", err)
		}
		s.answer(r, nil)
		time.Sleep(time.Second) // on the fake clock
		synctest.Wait()
		if c.Fate != callstream.Answered || !s.closed {
			t.Errorf("fate %v, closed: %v", c.Fate, s.closed)
		}
	})
}
