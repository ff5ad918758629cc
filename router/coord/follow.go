package coord

import (
	"context"
	"iter"

	"github.com/miruvor/miruvor/router/client"
)

// events calls Client.Watch with WithState set, so the current records come first, and come again if the change
// history is lost. Unlike Client.Watch, it waits for a cluster that is down at the start.
func events(ctx context.Context, kv *client.Client, w client.Watch) iter.Seq2[client.Event, error] {
	w.WithState = true
	return func(yield func(client.Event, error) bool) {
		for {
			var failure error
			for event, err := range kv.Watch(ctx, w) {
				failure = err
				if err == nil && !yield(event, nil) {
					return
				}
			}
			if mayPass(failure) && pause(ctx, retryPause()) {
				continue
			}
			if ctx.Err() != nil {
				failure = ctx.Err()
			}
			yield(client.Event{}, failure)
			return
		}
	}
}

// follower passes the events of a watch to a function, on a goroutine of its own.
type follower struct {
	cancel context.CancelFunc
	ended  chan struct{}
	err    error // why the watch has ended; set before the channel above is closed
}

// follow starts a watch, and passes its events to the callback on a new goroutine. The caller must stop the returned
// follower. The callback must return when its context ends.
func follow(ctx context.Context, kv *client.Client, w client.Watch, handle func(context.Context, client.Event)) *follower {
	ctx, cancel := context.WithCancel(ctx)
	f := &follower{cancel: cancel, ended: make(chan struct{})}
	go func() {
		defer close(f.ended)
		for event, err := range events(ctx, kv, w) {
			if err != nil {
				f.err = err
				return
			}
			handle(ctx, event)
		}
	}()
	return f
}

func (f *follower) stop() {
	f.cancel()
	<-f.ended
}
