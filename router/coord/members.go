package coord

import (
	"context"
	"iter"
	"maps"
	"sync"
	"time"

	"github.com/miruvor/miruvor/router/client"
)

// pausePerMember is how long [Members] pauses per key after it has yielded a map, for example 20 ms for 10,000 keys.
// Copying the map costs about 0.2 µs per key, so the pause limits that work to a tenth of a core.
const pausePerMember = 2 * time.Microsecond

// Members watches the keys that have the given prefix, until ctx ends. It yields a map from these keys to their
// values, once at the start and again after changes. One map may combine several changes, so a short-lived key may
// never appear. Renewing a key's TTL does not count as a change. The caller may modify each map, but not the byte
// slices in it. An error ends the iteration.
//
// Outages of the cluster are not reported, so the last map may be out of date. After an outage, Members catches up on
// the missed changes. A value of more than 32 bytes may appear only once Members has reached that key's latest write
// or renewal.
func Members(ctx context.Context, kv *client.Client, prefix string) iter.Seq2[map[string][]byte, error] {
	return valuesOf(memberViews(ctx, kv, client.Watch{Prefix: []byte(prefix)}))
}

// FollowMembers is like [Members], for a process that must know when it is cut off from the cluster. It also yields a
// [View] at the beginning and at the end of each outage.
func FollowMembers(ctx context.Context, kv *client.Client, prefix string) iter.Seq2[View[map[string][]byte], error] {
	return memberViews(ctx, kv, client.Watch{Prefix: []byte(prefix), ReportOutages: true})
}

type memberView = View[map[string][]byte]

func memberViews(ctx context.Context, kv *client.Client, w client.Watch) iter.Seq2[memberView, error] {
	return func(yield func(memberView, error) bool) {
		r := &roster{changed: make(chan struct{}, 1)}
		watch := follow(ctx, kv, w, r.apply)
		defer watch.stop()
		var shown memberView
		for {
			select {
			case <-r.changed:
			case <-watch.ended:
				yield(memberView{}, watch.err)
				return
			}
			view := r.view()
			if shown.Value != nil && (shown.Stale == nil) == (view.Stale == nil) && sameValues(shown.Value, view.Value) {
				continue
			}
			shown = view
			if !yield(memberView{Value: maps.Clone(view.Value), Stale: view.Stale}, nil) {
				return
			}
			pause(ctx, time.Duration(len(view.Value))*pausePerMember)
		}
	}
}

// roster is the local copy of the keys and values that Members watches. A background goroutine keeps it current, even
// while the caller of Members is busy.
type roster struct {
	changed chan struct{} // signals that the watched keys have changed; buffers one signal

	mu     sync.Mutex
	mirror mirror
}

func (r *roster) apply(_ context.Context, event client.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.mirror.apply(event) {
		return
	}
	select {
	case r.changed <- struct{}{}:
	default:
	}
}

func (r *roster) view() memberView {
	r.mu.Lock()
	defer r.mu.Unlock()
	return memberView{Value: maps.Clone(r.mirror.values), Stale: r.mirror.stale}
}
