package coord

import (
	"bytes"
	"context"
	"iter"
	"maps"
	"math"

	"github.com/miruvor/miruvor/router/client"
)

// events is Client.Watch with the state first, which also waits for a cluster that is down at the
// start. After a lost history the state comes again.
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

// removals yields the version of each removal of a key. If a state lacks the key, it yields the
// highest version, because the removal may have been at any.
func removals(ctx context.Context, kv *client.Client, key []byte) iter.Seq2[uint64, error] {
	return func(yield func(uint64, error) bool) {
		var ready, present bool
		for event, err := range events(ctx, kv, client.Watch{Key: key, KeysOnly: true}) {
			if err != nil {
				yield(0, err)
				return
			}
			switch event.Kind {
			case client.EventReset:
				ready, present = false, false
			case client.EventPut:
				present = true
			case client.EventDelete, client.EventExpire:
				present = false
				if ready && !yield(event.Version, nil) {
					return
				}
			case client.EventReady:
				ready = true
				if !present && !yield(math.MaxUint64, nil) {
					return
				}
			case client.EventProgress:
			}
		}
	}
}

// states yields the values of the watched keys, at first and whenever they differ. A renewal
// changes no value. Each map is the caller's; the values are shared and must not be changed.
func states(ctx context.Context, kv *client.Client, w client.Watch) iter.Seq2[map[string][]byte, error] {
	return func(yield func(map[string][]byte, error) bool) {
		state := map[string][]byte{}
		var shown map[string][]byte // the state before a reset; nil if none was yielded
		ready := false
		for event, err := range events(ctx, kv, w) {
			if err != nil {
				yield(nil, err)
				return
			}
			changed := false
			switch event.Kind {
			case client.EventReset:
				if ready {
					shown = state
				}
				state, ready = map[string][]byte{}, false
			case client.EventReady:
				ready = true
				changed = shown == nil || !maps.EqualFunc(shown, state, bytes.Equal)
			default:
				changed = apply(state, event)
			}
			if ready && changed && !yield(maps.Clone(state), nil) {
				return
			}
		}
	}
}

// apply reports whether the event has changed the state.
func apply(state map[string][]byte, event client.Event) bool {
	key := string(event.Key)
	old, present := state[key]
	switch {
	case event.Kind == client.EventDelete, event.Kind == client.EventExpire:
		delete(state, key)
		return present
	case event.Kind == client.EventPut && !event.ValueOmitted: // or else a later event follows
		state[key] = event.Value
		return !present || !bytes.Equal(old, event.Value)
	}
	return false
}
