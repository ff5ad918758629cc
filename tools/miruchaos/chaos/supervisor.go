package chaos

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// restartEvery is how often the supervisor checks whether the store has exited and must be restarted.
const restartEvery = time.Second

// supervisor restarts a store whenever it exits, as systemd or Kubernetes does. No other code may use the store's
// process.child until supervisor.stop is called.
type supervisor struct {
	store    *process
	restarts atomic.Int64
	cancel   context.CancelFunc
	running  sync.WaitGroup

	mu  sync.Mutex
	err error // the error of a failed restart
}

func supervise(ctx context.Context, store *process) *supervisor {
	s := &supervisor{store: store}
	store.supervised = true
	ctx, s.cancel = context.WithCancel(ctx)
	s.running.Go(func() { repeat(ctx, restartEvery, s.restartIfEnded) })
	return s
}

func (s *supervisor) restartIfEnded() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.store.ended() != "" {
		s.restarts.Add(1)
		s.err = s.store.start()
	}
}

func (s *supervisor) stop() error {
	s.cancel()
	s.running.Wait()
	s.store.supervised = false
	return s.err
}

func (s *supervisor) signal(signal syscall.Signal) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.store.signal(signal)
}

// whileDown ends the store by a signal, runs the callback, and starts the store again. This is not counted in
// s.restarts.
func (s *supervisor) whileDown(signal syscall.Signal, do func() error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return s.err
	}
	// If the signal cannot be sent, the store has just exited by itself. Count that exit in s.restarts.
	if s.store.child.Signal(signal) != nil {
		s.restarts.Add(1)
	}
	select {
	case <-s.store.child.Done():
	case <-time.After(mendTakes):
		return Found{s.store.name + " does not stop"}
	}
	return errors.Join(do(), s.store.start())
}

func (s *supervisor) crash() error {
	return s.whileDown(syscall.SIGKILL, func() error { return nil })
}
