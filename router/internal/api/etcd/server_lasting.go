package etcd

import (
	"context"
	"maps"
	"slices"
	"sync"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// lastingCalls has the open streams, and the calls that wait for a lock. They were admitted once, so one goroutine
// checks them again at each change of the policy, and ends them when the router stops. It runs only while there are any.
type lastingCalls struct {
	mu   sync.Mutex
	open map[*lastingCall]struct{}
	none chan struct{} // closed when the last call has ended
}

type lastingCall struct {
	name      string
	caller    *guard.Caller
	namespace uint64
	cancel    context.CancelCauseFunc
}

// last returns the context of a lasting call, and the function that ends it.
func (s *Server) last(ctx context.Context, name string, namespace guard.Namespace) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	c, all := &lastingCall{name, guard.From(ctx), namespace.ID, cancel}, &s.lasting
	all.mu.Lock()
	if len(all.open) == 0 {
		all.open, all.none = map[*lastingCall]struct{}{}, make(chan struct{})
		go s.followLasting(s.config.Guard.Changed(), all.none)
	}
	all.open[c] = struct{}{}
	all.mu.Unlock()
	s.recheck(c) // for a change since its admission
	return ctx, sync.OnceFunc(func() {
		cancel(nil)
		all.mu.Lock()
		defer all.mu.Unlock()
		delete(all.open, c)
		if len(all.open) == 0 {
			close(all.none)
		}
	})
}

func (s *Server) followLasting(changed, none <-chan struct{}) {
	for stopping := false; !stopping; {
		select {
		case <-none:
			return
		case <-changed:
		case <-s.config.Calls.Stopping:
			stopping = true
		}
		changed = s.config.Guard.Changed()
		s.lasting.mu.Lock()
		open := slices.Collect(maps.Keys(s.lasting.open))
		s.lasting.mu.Unlock()
		for _, c := range open {
			s.recheck(c)
		}
	}
}

func (s *Server) recheck(c *lastingCall) {
	if err := s.checkStillServed(c.caller, c.name, c.namespace); err != nil {
		c.cancel(err)
	}
}

func (s *Server) checkStillServed(caller *guard.Caller, action string, namespace uint64) error {
	now, err := s.etcdOf(caller, action)
	if err == nil && (now.ID != namespace || s.config.Calls.CheckServing() != nil) {
		return rpctypes.ErrGRPCStopped
	}
	return err
}
