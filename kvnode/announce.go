package kvnode

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// notifier is the stream to a router. Notify sends a message that the router has not asked for, and reports whether
// the stream has accepted it.
type notifier interface{ Notify(*kvpb.Response) bool }

// announcer asks routers to commit or abort transactions that were left unfinished on this store. Each worker lists
// its unfinished transactions, and each list goes to one router (X9).
//
// Some routers cannot help, because they cannot reach a shard. So the announcer cycles through all routers. It
// shuffles them after each cycle, so that a worker's list does not always go to the same router.
//
// The announcer also tells all routers the revision of the access policy.
type announcer struct {
	mu      sync.Mutex
	streams []*routerStream
	next    int // index of the stream whose turn is next

	revision     uint64 // of the access policy, as last announced
	noticeSecond int64  // the Unix time of the last notices
}

type routerStream struct {
	notifier
	notices int // how many notices of announcer.revision the stream has accepted
}

// add registers a router's stream. The returned function unregisters the stream.
func (a *announcer) add(stream notifier) (remove func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.streams = append(a.streams, &routerStream{notifier: stream})
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.streams = slices.DeleteFunc(a.streams, func(each *routerStream) bool { return each.notifier == stream })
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

// announcePolicy tells the routers the revision of the access policy, unless that is zero. Each stream gets policyNotices
// notices of a revision, at most one in each second. Call it only for a response of the placement driver, because
// routers count each notice as a second in which a driver has served routers (L18).
func (a *announcer) announcePolicy(revision, additions uint64, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if revision == 0 || now.Unix() == a.noticeSecond {
		return
	}
	for _, stream := range a.streams {
		if revision != a.revision {
			stream.notices = 0
		}
		if stream.notices < policyNotices && stream.Notify(policyNotice(revision, additions)) {
			stream.notices++
		}
	}
	a.revision, a.noticeSecond = revision, now.Unix()
}

func policyNotice(revision, additions uint64) *kvpb.Response {
	return &kvpb.Response{Answer: &kvpb.Response_PolicyNotice{PolicyNotice: &kvpb.PolicyNotice{Revision: revision, Additions: additions}}}
}
