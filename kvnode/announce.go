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

// announcer asks routers to commit or abort transactions that were left unfinished on this store. Each worker lists
// its unfinished transactions, and each list goes to one router (X9).
//
// Some routers cannot help, because they run an older release or cannot reach a shard. So the announcer cycles
// through all routers. It shuffles them after each cycle, so that a worker's list does not always go to the same
// router.
//
// The announcer also tells all routers the revision of the access policy.
type announcer struct {
	mu      sync.Mutex
	streams []notifier
	next    int // index of the stream whose turn is next
}

// add registers a router's stream. The returned function unregisters the stream.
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

// announce sends a list of unfinished transactions to one router. If no router's stream accepts the list, the list is
// dropped. The store announces the transactions again later.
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

// announcePolicy tells every router the revision of the access policy. Call it only for a response of the placement
// driver, because routers take the notice as proof that a driver is running (L18).
func (a *announcer) announcePolicy(revision uint64) {
	if revision == 0 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, stream := range a.streams {
		stream.Notify(&kvpb.Response{Answer: &kvpb.Response_PolicyNotice{PolicyNotice: &kvpb.PolicyNotice{Revision: revision}}})
	}
}
