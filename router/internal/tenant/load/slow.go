package load

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

const maxSlowRequests = 128

type slowRequests struct {
	mu   sync.Mutex
	ring [maxSlowRequests]slowRequest
	next int
}

// slowRequest is one recorded slow request. It stores the key, the user and the client's address separately, because
// not every caller may see them.
type slowRequest struct {
	// "public" holds the details of the request apart from its key, its user and the client's address. Only the names in its
	// wait are sensitive. It is nil in an unused slot.
	public *loadpb.SlowRequest
	key    keyName
	login  access.Login
	remote string
}

// AddSlow records a client's slow request, replacing the oldest one. It ignores the router's own requests, which would
// displace those of clients. It takes ownership of s, whose key, user and client address must be unset.
func (r *Recorder) AddSlow(caller *guard.Caller, key []byte, s *loadpb.SlowRequest) {
	login, etcd, isClient := clientOf(caller)
	if !isClient {
		return
	}
	s.AtMs = time.Now().UnixMilli()
	if w := s.Waited; w != nil { // The parts of a request may have waited for one thing at the same time.
		w.TookUs = min(w.TookUs, s.TookUs)
	}
	entry := slowRequest{public: s, key: nameOf(etcd, key), login: login, remote: caller.Remote()}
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
		if e.public == nil || !v.SeesRequestsOf(e.login.User) {
			continue
		}
		s := proto.CloneOf(e.public)
		s.Router = router
		if e.key.length > 0 && e.key.isSeenBy(v) {
			s.Key = e.key.proto()
		}
		if v.SeesUser(e.login.User) {
			s.User, s.TokenName, s.ClientAddr = e.login.User, e.login.TokenName, e.remote
		}
		hideNames(s.Waited, v)
		list = append(list, s)
	}
	return list
}

// WaitOf names the key and the tenant of a wait, which may be nil. The Recorder hides them from those who may not see them.
func WaitOf(g *guard.Guard, w *kvpb.Wait) *loadpb.Wait {
	if w == nil {
		return nil
	}
	named := &loadpb.Wait{Cause: w.Cause, TookUs: int64(w.Micros), Shard: w.Shard, Store: w.Store}
	if w.Cause == kvpb.Wait_CAUSE_FREEZE || w.Cause == kvpb.Wait_CAUSE_OTHER_WORK { // Other causes have no tenant.
		named.Namespace, named.User = g.NamesOf(work.Tenant{Namespace: w.NamespaceSum, User: w.UserSum})
	}
	if len(w.Key) > 0 {
		named.Key = new(nameOf("", w.Key)).proto()
	}
	return named
}

func hideNames(w *loadpb.Wait, v guard.Viewer) {
	if w == nil {
		return
	}
	if k := w.Key; k != nil && !v.SeesKey(k.Prefix, int(k.Length) > len(k.Prefix)) {
		w.Key = nil
	}
	if !v.SeesUser(w.User) {
		w.User = ""
	}
	if !v.SeesNamespace(w.Namespace) {
		w.Namespace = ""
	}
}

// SlowPart holds the last slow request that a connection's commands have sent to a store. It is for a listener whose
// commands are more than one request. The listener records the whole command, and takes the stages from this part.
type SlowPart struct {
	atomic.Pointer[loadpb.SlowRequest]
}

type slowPartKey struct{}

// WithSlowPart returns a context whose slow requests go to p instead of the Recorder.
func WithSlowPart(ctx context.Context, p *SlowPart) context.Context {
	return context.WithValue(ctx, slowPartKey{}, p)
}

// SlowPartOf returns the argument of WithSlowPart, or nil.
func SlowPartOf(ctx context.Context) *SlowPart {
	p, _ := ctx.Value(slowPartKey{}).(*SlowPart)
	return p
}
