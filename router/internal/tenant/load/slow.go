package load

import (
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// maxSlowRequests is how many slow requests a router keeps.
const maxSlowRequests = 128

type slowRequests struct {
	mu   sync.Mutex
	ring [maxSlowRequests]slowRequest
	next int
}

// slowRequest is one recorded slow request. It stores the key, the user and the client's address separately, because
// not every caller may see them.
type slowRequest struct {
	// "public" holds the details of the request that are not sensitive: all but the key, the user and the client's
	// address. It is nil in an unused slot.
	public       *loadpb.SlowRequest
	key          keyName
	user, remote string
}

// AddSlow records a slow request, replacing the oldest recorded request. It takes ownership of s, whose key, user and
// client address must be unset.
func (r *Recorder) AddSlow(caller *guard.Caller, key []byte, s *loadpb.SlowRequest) {
	entry := slowRequest{public: s, key: nameOf(key), remote: caller.Remote()}
	entry.user, _ = caller.User()
	r.slow.mu.Lock()
	defer r.slow.mu.Unlock()
	r.slow.ring[r.slow.next] = entry
	r.slow.next = (r.slow.next + 1) % maxSlowRequests
}

// list returns the slow requests that a viewer may see, newest first. It omits the keys and user names that the
// viewer may not see.
func (l *slowRequests) list(v guard.Viewer, router string) (list []*loadpb.SlowRequest) {
	l.mu.Lock()
	ring, next := l.ring, l.next
	l.mu.Unlock()
	for age := 1; age <= maxSlowRequests; age++ {
		e := &ring[(next-age+maxSlowRequests)%maxSlowRequests]
		if e.public == nil || !v.SeesRequestsOf(e.user) {
			continue
		}
		s := proto.CloneOf(e.public)
		s.Router = router
		if e.key.length > 0 && v.SeesKey(e.key.kept(), e.key.isCut()) {
			s.Key = e.key.proto()
		}
		if v.SeesUser(e.user) {
			s.User, s.ClientAddr = e.user, e.remote
		}
		list = append(list, s)
	}
	return list
}
