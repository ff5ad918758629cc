package kvnode

import (
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// notifier is the stream to a router. Notify sends a message that the router has not asked for, and reports whether
// the stream has accepted it.
type notifier interface{ Notify(*kvpb.Response) bool }

// announcer tells routers about transactions that have stayed unfinished on this store, so that the routers commit or
// abort them. Each worker of the store lists its unfinished transactions, and each list goes to one router (X9).
//
// The routers take turns, because a router may be unable to help: an older release ignores the list, and a router may
// not reach the shard that decides a transaction. The order is shuffled once every router has had a turn. Otherwise
// one worker's lists could go to the same router every time.
type announcer struct {
	mu      sync.Mutex
	streams []notifier
	next    int // index of the stream whose turn is next
}

// add registers a router's stream. The store may then ask that router to resolve transactions that were left
// unfinished. The returned function unregisters the stream.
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

// announce sends a list of unfinished transactions to one router, which should commit or abort them. If no router's
// stream accepts the list, the list is dropped. The store announces the transactions again later.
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
