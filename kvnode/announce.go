package kvnode

import (
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// notifier is the stream of a router. Notify reports whether the stream has accepted the response.
type notifier interface{ Notify(*kvpb.Response) bool }

// announcer passes the store's lists of abandoned transactions to routers, which then resolve them. Each list goes to
// one router (X9).
//
// The routers' streams take turns, because a router of an older release ignores the list, and another router may be
// unable to reach the shard that decides a transaction. The order changes after each pass. With a fixed order, one
// worker's lists could go to the same router every time.
type announcer struct {
	mu      sync.Mutex
	streams []notifier
	next    int // index of the stream whose turn is next
}

// add registers a router's stream to receive announcements, until the returned function is called.
func (a *announcer) add(stream notifier) (remove func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.streams = append(a.streams, stream)
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.streams = slices.DeleteFunc(a.streams, func(each notifier) bool { return each == stream })
	}
}

// announce sends a list of abandoned transactions to one router. If no stream accepts the list, the list is dropped.
// The store announces the transactions again later.
func (a *announcer) announce(list *kvpb.Response) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for range a.streams {
		if a.next >= len(a.streams) {
			a.next = 0
			rand.Shuffle(len(a.streams), func(i, j int) { a.streams[i], a.streams[j] = a.streams[j], a.streams[i] })
		}
		stream := a.streams[a.next]
		a.next++
		if stream.Notify(list) {
			return
		}
	}
}
