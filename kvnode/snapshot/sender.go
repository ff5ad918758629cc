package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/miruvor/miruvor/proto/peerpb"
)

// Stream is the sending end of one snapshot. Finish waits for the receiver's response. Close must be called whether
// or not the snapshot has succeeded. Send must not retain the chunk.
type Stream interface {
	Send(*peerpb.SnapshotChunk) error
	Finish() (*peerpb.SnapshotReceived, error)
	Close()
}

func (c Config) validate() error {
	switch {
	case c.Open == nil:
		return errors.New("snapshot: no way to open a stream")
	case c.Senders < 1 || c.Senders > 64:
		return fmt.Errorf("snapshot: %d senders are not in 1..64", c.Senders)
	case c.BytesPerSecond < 1<<20:
		return fmt.Errorf("snapshot: %d bytes a second; at least 1 MiB", c.BytesPerSecond)
	case c.IdleTimeout < 0:
		return fmt.Errorf("snapshot: negative idle timeout %v", c.IdleTimeout)
	}
	return nil
}

// Sender sends snapshots to other stores, a few at a time.
type Sender struct {
	config  Config
	limiter *rate.Limiter // limits the total byte rate of all snapshots
	ctx     context.Context
	stop    context.CancelFunc

	mu      sync.Mutex
	running int
	urgent  int // those of the running snapshots that may not wait
	closed  bool
	jobs    sync.WaitGroup
}

// NewSender returns a Sender, which the caller must close.
func NewSender(c Config) (*Sender, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	burstBytes := int(float64(c.BytesPerSecond) * maxBurst.Seconds())
	s := &Sender{config: c, limiter: rate.NewLimiter(rate.Limit(c.BytesPerSecond), burstBytes)}
	s.ctx, s.stop = context.WithCancel(context.Background())
	return s, nil
}

// Carry starts sending the snapshot j in the background. It returns false at the concurrency limit or after Close,
// and the caller then remains responsible for calling j.End.
func (s *Sender) Carry(j *Job) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	ahead, urgent := s.running, 0
	if !j.mayWait() { // It must not queue behind throttled snapshots (R92).
		ahead, urgent = s.urgent, 1
	}
	if s.closed || ahead >= s.config.Senders {
		return false
	}
	s.running++
	s.urgent += urgent
	s.jobs.Go(func() {
		err := s.send(j)
		s.mu.Lock()
		s.running--
		s.urgent -= urgent
		s.mu.Unlock()
		j.End(err)
	})
	return true
}

// Close cancels all snapshots that are being sent, and waits until the transfers have stopped.
func (s *Sender) Close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.stop()
	s.jobs.Wait()
}

// errNotInstalled means that a snapshot was delivered, but the receiving store no longer needed it and did not
// install it.
var errNotInstalled = errors.New("the receiver no longer needed it")

func (s *Sender) send(j *Job) error {
	ctx, cancel := context.WithCancelCause(s.ctx)
	defer cancel(nil)
	late := time.AfterFunc(s.config.IdleTimeout, func() {
		cancel(fmt.Errorf("the stream made no progress for %v", s.config.IdleTimeout))
	})
	defer late.Stop()
	began := time.Now()
	err := s.stream(ctx, j, func() { late.Reset(s.config.IdleTimeout) })
	if cause := context.Cause(ctx); err != nil && cause != nil {
		err = cause
	}
	log := s.config.Log.With("shard", j.Shard, "to", j.To, "bytes", j.Sent.Load(), "took", time.Since(began).Round(time.Millisecond))
	if err != nil {
		log.Info("a snapshot was not installed; it is sent again if it is still needed", "cause", err)
	} else {
		log.Info("a snapshot was installed")
	}
	return err
}

// stream sends one snapshot, and calls the given function after each chunk to report progress.
func (s *Sender) stream(ctx context.Context, j *Job, alive func()) error {
	source, err := Open(j.View, j.Header, ChunkBytes)
	if err != nil {
		return err
	}
	defer source.Close()
	h := source.Header()
	j.Total.Store(h.Bytes)
	stream, err := s.config.Open(ctx, j.To.Store(), h.wire())
	if err != nil {
		return err
	}
	defer stream.Close()
	for {
		began := time.Now()
		chunk, err := source.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		reading := time.Since(began)
		if err := s.pace(ctx, len(chunk.Pairs)); err != nil {
			return err
		}
		began = time.Now()
		if err := stream.Send(chunk); errors.Is(err, io.EOF) {
			break // The stream has ended early. stream.Finish below reports why.
		} else if err != nil {
			return err
		}
		j.Sent.Add(uint64(len(chunk.Pairs)))
		alive()
		s.config.Throttle.pause(&h, reading+time.Since(began))
	}
	received, err := stream.Finish()
	if err == nil && !received.GetInstalled() {
		err = errNotInstalled
	}
	return err
}

// pace waits until the rate limit allows the given number of bytes to be sent. It asks for them in parts,
// because a chunk can be larger than the limiter's burst.
func (s *Sender) pace(ctx context.Context, bytes int) error {
	for burst := s.limiter.Burst(); bytes > 0; bytes -= burst {
		if err := s.limiter.WaitN(ctx, min(bytes, burst)); err != nil {
			return err
		}
	}
	return ctx.Err()
}
