package chaos

import (
	"context"
	"sync/atomic"
	"time"
)

// service runs a command of miructl through the routers in turn, and starts it again whenever it ends.
type service struct {
	cancel  context.CancelFunc
	done    chan struct{}
	running atomic.Pointer[context.CancelFunc]
	failure atomic.Pointer[error] // the error of the last process that exited without being killed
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

// kill sends SIGKILL to the service's current process.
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

// stop ends the service and waits until it has exited. Calling stop more than once is safe.
func (s *service) stop() {
	s.cancel()
	<-s.done
}
