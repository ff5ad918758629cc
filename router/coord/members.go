package coord

import (
	"context"
	"iter"
	"maps"
	"sync"
	"time"

	"github.com/miruvor/miruvor/router/client"
)

// pausePerMember, multiplied by the number of members, is the pause between two maps that Members yields. Copying a
// member takes about 0.1 µs and each map is copied twice, so the pause limits copying to a tenth of a core. With
// 10,000 members the pause is 20 ms.
const pausePerMember = 2 * time.Microsecond

// Members yields a map of the keys with a prefix and their values, at first and after changes, until ctx ends. One
// map may combine several changes, so a key that comes and goes quickly may never appear. A renewal does not count as
// a change. The caller owns each map, but must not modify its values.
//
// Members continues through outages without reporting them, and the last map stays the newest. While it catches up, a
// new value of more than 32 bytes may appear only when its key is next renewed. An error ends the iteration.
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

// roster is the local copy of the members. A background goroutine keeps updating it while the caller of Members is
// busy.
type roster struct {
	changed chan struct{} // signals that the copy has changed; buffers one signal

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
