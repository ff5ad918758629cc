package coord

import (
	"context"
	"iter"

	"github.com/miruvor/miruvor/router/client"
)

// events runs a watch. It yields the keys' current records first, and then their changes. If the watch falls too far
// behind to resume, it starts over with the current records. Unlike Client.Watch, this function keeps retrying if the
// cluster is down at the start.
func events(ctx context.Context, kv *client.Client, w client.Watch) iter.Seq2[client.Event, error] {
	w.WithState, w.WithTypes = true, true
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

// follower runs a watch on a separate goroutine, and passes its events to a callback. It has nothing to do with Raft
// followers.
type follower struct {
	cancel context.CancelFunc
	ended  chan struct{}
	err    error // why the watch has ended; set before the channel above is closed
}

// follow runs a watch on a new goroutine, and passes each event to the callback. The result is a handle, whose method
// "stop" the caller must call. The callback must not block once the context passed to it has ended.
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
