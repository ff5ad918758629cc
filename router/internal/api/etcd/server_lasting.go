package etcd

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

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
	notify    func() // call.recheck

	mu     sync.Mutex
	expiry *time.Timer // checks the call again when its credentials expire; nil if they never do
	ended  bool
}

// last returns the context of a lasting call, and the function that ends it.
func (s *Server) last(ctx context.Context, of call, namespace guard.Namespace) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	c, all := &lastingCall{name: of.name, caller: guard.From(ctx), namespace: namespace.ID, cancel: cancel, notify: of.recheck}, &s.lasting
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
		c.stopTimer()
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
	at, expires := c.caller.Expiry() // first, so that it cannot pass unnoticed after the check
	if err := s.checkStillServed(c.caller, c.name, c.namespace); err != nil {
		c.cancel(err)
		return
	}
	if c.notify != nil {
		c.notify()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case !expires || c.ended:
	case c.expiry == nil:
		c.expiry = time.AfterFunc(time.Until(at), func() { s.recheck(c) })
	default:
		c.expiry.Reset(time.Until(at))
	}
}

func (c *lastingCall) stopTimer() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = true
	if c.expiry != nil {
		c.expiry.Stop()
	}
}

func (s *Server) checkStillServed(caller *guard.Caller, action string, namespace uint64) error {
	now, err := s.etcdOf(caller, action)
	if err == nil && (now.ID != namespace || s.config.Calls.CheckServing() != nil) {
		return rpctypes.ErrGRPCStopped
	}
	return err
}
