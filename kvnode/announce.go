package kvnode

import (
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// notifier is the stream of a router. Notify reports whether it took the response.
type notifier interface{ Notify(*kvpb.Response) bool }

// announcer passes the store's lists of abandoned transactions to routers, which then resolve them. Each list
// goes to one router (X9).
//
// The streams take turns, because an older router ignores the list, and another may not reach the shard that
// decides a transaction. Each round has a new order. In a fixed one, a worker could meet the same router every
// time.
type announcer struct {
	mu      sync.Mutex
	streams []notifier
	next    int // the streams before it have had their turn in this round
}

// add includes a stream until remove is called.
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

// announce drops a list that no stream takes. The store repeats it.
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
