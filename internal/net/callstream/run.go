package callstream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v7"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// run keeps the stream connected until ctx ends.
func (s *Stream) run(ctx context.Context) {
	defer close(s.ended)
	defer s.sweeper.Stop()
	defer s.fail(ErrClosed, ErrClosed)

	pause := backoff.NewExponentialBackOff()
	pause.InitialInterval = 10 * time.Millisecond
	pause.MaxInterval = s.config.MaxBackoff
	var since time.Time // when the present outage began; zero if there is none
	for ctx.Err() == nil {
		received, err := s.connect(ctx, since.IsZero())
		if ctx.Err() != nil {
			return
		}
		if received {
			pause.Reset()
			since = time.Time{}
		}
		if since.IsZero() {
			since = time.Now()
			s.config.Log.Warn("no connection, retrying", "cause", err)
		}
		s.fail(err, &DownError{Since: since, Cause: err})
		s.waitToRetry(ctx, pause.NextBackOff())
	}
}

// connect opens an RPC stream and uses it until it breaks. The boolean result reports whether any message arrived,
// which is the only proof that the server was healthy.
func (s *Stream) connect(ctx context.Context, first bool) (received bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	wire, err := s.open(ctx, first)
	if err != nil {
		return false, plain(err)
	}
	s.mu.Lock()
	s.refusal, s.connected = nil, true
	for _, c := range s.queue {
		// Reset the call's waiting time, so that the time spent connecting is not mistaken for overload.
		c.queuedAt = time.Since(s.began)
	}
	s.mu.Unlock()

	var others sync.WaitGroup
	others.Go(func() {
		if err := s.write(ctx, wire); !errors.Is(err, io.EOF) {
			// End the stream, with the write error as the cause. Do not do so for io.EOF, which only means that the
			// stream has already ended. It would hide the real cause, which s.read gets from Recv.
			cancel(err)
		}
	})
	if s.config.Alive != nil {
		waits := func() bool { return s.Inflight() > 0 }
		others.Go(func() { cancel(WatchHealth(ctx, s.config.Alive, &s.received, waits)) })
	}
	received, err = s.read(ctx, wire)
	cancel(nil)
	// Wait for the writing goroutine to exit, so that it no longer accesses any call after this function returns.
	others.Wait()
	return received, err
}

var errConnecting = errors.New("still connecting")

// open opens the underlying RPC stream.
//
// During the first attempt to connect, calls wait in the queue. A timer fails those calls if connecting takes longer
// than ConnectWait. Later attempts need no timer, because no calls wait: while the Stream reconnects, it refuses
// them.
func (s *Stream) open(ctx context.Context, first bool) (Wire, error) {
	if first {
		down, refused := &DownError{Since: time.Now(), Cause: errConnecting}, make(chan struct{})
		late := time.AfterFunc(s.config.ConnectWait, func() {
			defer close(refused)
			s.fail(errConnecting, down)
		})
		defer func() {
			if !late.Stop() {
				<-refused
			}
		}()
	}
	return s.config.Open(ctx)
}

func (s *Stream) read(ctx context.Context, wire Wire) (received bool, err error) {
	var calls []*Call
	connection := nextConnection()
	for {
		message, err := wire.Recv()
		if err != nil && ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		if err != nil {
			return received, fmt.Errorf("the stream broke: %w", plain(err))
		}
		received = true
		s.received.Store(true)
		calls = s.match(message, connection, calls[:0])
		// Deliver the server's unsolicited messages first, and only then hand the responses to the callers.
		// passNotices reads every response, and a caller may modify its response. The opposite order would be a data
		// race.
		s.passNotices(message)
		notifyOwners(calls)
		clear(calls)
	}
}

func (s *Stream) passNotices(message *kvpb.Responses) {
	if s.config.Notice == nil {
		return
	}
	for _, response := range message.Responses {
		if response.Id == 0 && !isGoAway(response) {
			s.config.Notice(response)
		}
	}
}

// match hands each response in a message to its pending call. It ignores responses to calls that have already failed.
// If the message announces the server's shutdown, all unsent calls end with ErrStopping. Every call that ends here is
// appended to "calls".
func (s *Stream) match(message *kvpb.Responses, connection Connection, calls []*Call) []*Call {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, response := range message.Responses {
		c, ok := s.pending[response.Id]
		switch {
		case ok:
			s.forget(c)
			c.stage = completed
			c.Fate = Answered
			c.Response, c.AnsweredAt, c.Connection = response, now, connection
			calls = append(calls, c)
		case isGoAway(response):
			s.refusal = ErrStopping
			calls = s.failQueued(calls)
		}
	}
	return calls
}

// failQueued fails all unsent calls with ErrStopping, and appends them to "calls". The caller holds the lock.
func (s *Stream) failQueued(calls []*Call) []*Call {
	for _, c := range s.queue {
		if c.stage == queued {
			s.forget(c)
			c.fail(ErrStopping)
			calls = append(calls, c)
		}
	}
	clear(s.queue)
	s.queue, s.deadBytes = s.queue[:0], 0
	s.forgetTurns()
	return calls
}

// write sends the queued calls in batches, until sending fails or ctx ends.
func (s *Stream) write(ctx context.Context, wire Wire) error {
	var message kvpb.Requests
	for {
		select {
		case <-s.wake:
		case <-ctx.Done():
			return ctx.Err()
		}
		Gather(s.queued)
		for s.nextBatch(&message) {
			if err := wire.Send(&message); err != nil {
				return err
			}
			s.config.Sent(len(message.Requests))
			clear(message.Requests)
		}
	}
}

func (s *Stream) queued() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.queue)
}

// plain removes gRPC's "rpc error: code = ..." prefix.
func plain(err error) error {
	if st, ok := status.FromError(err); ok {
		return errors.New(st.Message())
	}
	return err
}

// waitToRetry waits for the duration d. If the connection is down, the wait ends early when the connection is back.
func (s *Stream) waitToRetry(ctx context.Context, d time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	conn := s.config.Conn
	if conn == nil || conn.GetState() == connectivity.Ready {
		<-ctx.Done()
		return
	}
	for state := conn.GetState(); state != connectivity.Ready && conn.WaitForStateChange(ctx, state); {
		state = conn.GetState()
	}
}
