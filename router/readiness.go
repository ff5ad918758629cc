package router

import (
	"context"
	"errors"
)

// Ready returns why the router cannot serve, or nil.
func (r *Router) Ready() error {
	select {
	case <-r.leaving:
		return errors.New("the router is stopping")
	default:
	}
	if err := r.guard.Suspension(); err != nil {
		return err
	}
	if err := r.floor.obstacle(); err != nil {
		return err
	}
	return r.cache.Ready(r.placement)
}

// publishReadiness makes the gRPC health checks agree with Ready.
func (r *Router) publishReadiness() {
	r.publishing.Lock()
	defer r.publishing.Unlock()
	ready := r.Ready() == nil
	r.grpc.SetReady(ready)
	if r.etcd != nil {
		r.etcd.SetReady(ready)
	}
}

// followSuspensions shows in the log and in the gRPC health check when the guard refuses all clients, until ctx ends.
func (r *Router) followSuspensions(ctx context.Context) {
	for logged := error(nil); ; {
		changed := r.guard.Changed()
		cause := r.guard.Suspension()
		switch {
		case errors.Is(cause, logged):
		case cause == nil:
			r.config.Log.Info("serving clients again")
		default:
			r.config.Log.Error("refusing all clients", "cause", cause)
		}
		logged = cause
		r.publishReadiness()
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
