package chaos

import (
	"context"
	"sync/atomic"
	"time"
)

// service keeps a miructl command running, by starting it again whenever it exits. Each start connects to the next
// router.
type service struct {
	cancel  context.CancelFunc
	done    chan struct{}
	running atomic.Pointer[context.CancelFunc]
	// failure is the error from the last time that the miructl command exited by itself, without being killed.
	failure atomic.Pointer[error]
}

func (c *cluster) startService(ctx context.Context, args ...string) *service {
	s := &service{done: make(chan struct{})}
	ctx, s.cancel = context.WithCancel(ctx)
	go func() {
		defer close(s.done)
		for n := 0; ctx.Err() == nil; n++ {
			running, kill := context.WithCancel(ctx)
			s.running.Store(&kill)
			if _, err := c.miructl(running, c.routers[n%len(c.routers)], args...); running.Err() == nil {
				s.failure.Store(&err)
			}
			kill()
			select {
			case <-time.After(backupEvery):
			case <-ctx.Done():
			}
		}
	}()
	return s
}

// kill sends SIGKILL to the miructl process that the service is running. The service then starts a new one.
func (s *service) kill() {
	if kill := s.running.Load(); kill != nil {
		(*kill)()
	}
}

func (s *service) lastFailure() error {
	if err := s.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// stop ends the miructl command that s keeps running, and waits until it has exited. Calling stop more than once is
// safe.
func (s *service) stop() {
	s.cancel()
	<-s.done
}
