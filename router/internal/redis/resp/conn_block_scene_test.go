package resp_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/collection"
)

// waitingStore holds a Wait until a write has changed its key, and lets a test intercept tries.
type waitingStore struct {
	*resptest.Store
	waitErr atomic.Pointer[kvpb.ErrorDetail]
	// intercept, if set, gets each op that pops and each commit of a job, and calls run or not.
	intercept atomic.Pointer[interceptor]
	tries     atomic.Int64 // of those

	waitsMu sync.Mutex
	waits   map[*heldWait]bool
}

type interceptor = func(ctx context.Context, run func() *kvpb.Response) *kvpb.Response

type heldWait struct {
	key     string
	after   uint64
	respond func(bool, uint64, *kvpb.ErrorDetail)
}

func (s *waitingStore) Start(ctx context.Context, r *kvpb.Request, respond func(*kvpb.Response)) {
	run := func() *kvpb.Response {
		defer s.answerWaits()
		return s.Do(r)
	}
	w := r.GetGeneric()
	if resptest.TxnOf(r) == nil && (w == nil || !collection.CodeOf(w.Value).Reads()) {
		respond(run())
		return
	}
	s.tries.Add(1)
	if intercept := s.intercept.Load(); intercept != nil {
		go func() { respond((*intercept)(ctx, run)) }()
		return
	}
	respond(run())
}

func (s *waitingStore) StartInternal(r *kvpb.Request, _ transact.Options, respond func(*kvpb.Response)) {
	s.Start(context.Background(), r, respond)
}

func (s *waitingStore) StartTxn(_ context.Context, r *kvpb.Request, o transact.Options, respond resptest.RespondFunc) {
	s.StartTxnInternal(r, o, respond)
}

func (s *waitingStore) StartTxnInternal(r *kvpb.Request, o transact.Options, respond resptest.RespondFunc) {
	s.Coordinate(s.StartInternal, r, o, respond)
}

func (s *waitingStore) StartWait(ctx context.Context, key []byte, after uint64, respond func(bool, uint64, *kvpb.ErrorDetail)) {
	if err := s.waitErr.Load(); err != nil {
		respond(false, 0, err)
		return
	}
	w := &heldWait{string(key), after, respond}
	s.waitsMu.Lock()
	s.waits[w] = true
	s.waitsMu.Unlock()
	context.AfterFunc(ctx, func() { s.endWaits(func(other *heldWait) (bool, bool, uint64) { return other == w, false, 0 }) })
	s.answerWaits()
}

func (s *waitingStore) answerWaits() {
	s.endWaits(func(w *heldWait) (end, changed bool, version uint64) {
		version = s.version(w.key)
		return version != w.after, true, version
	})
}

func (s *waitingStore) endWaits(decide func(*heldWait) (end, changed bool, version uint64)) {
	var responses []func()
	s.waitsMu.Lock()
	for w := range s.waits {
		if end, changed, version := decide(w); end {
			delete(s.waits, w)
			responses = append(responses, func() { w.respond(changed, version, nil) })
		}
	}
	s.waitsMu.Unlock()
	for _, respond := range responses {
		respond()
	}
}

func (s *waitingStore) version(key string) uint64 {
	return s.Data.Do(&kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte(key), OmitValue: true}}}).GetGet().GetVersion()
}

func (s *waitingStore) countWaits() int {
	s.waitsMu.Lock()
	defer s.waitsMu.Unlock()
	return len(s.waits)
}

// blockScene is a router whose clients block, and one client that does not.
type blockScene struct {
	t      *testing.T
	store  *waitingStore
	server *resp.Server
	addr   string
	other  *redistest.Conn
}

func newBlockScene(t *testing.T, change func(*resp.Config)) *blockScene {
	s := &blockScene{t: t, store: &waitingStore{Store: resptest.NewStore(), waits: map[*heldWait]bool{}}}
	s.server, s.addr = resptest.Serve(t, s.store, change)
	s.other = redistest.Dial(t, s.addr)
	return s
}

// block returns a new client that has sent commands, and is blocked.
func (s *blockScene) block(commands string) *redistest.Conn {
	s.t.Helper()
	c, before := redistest.Dial(s.t, s.addr), s.server.Blocked()
	c.Send(resptest.Commands(commands))
	s.until("the client is blocked", func() bool { return s.server.Blocked() == before+1 && s.store.countWaits() > 0 })
	return c
}

func (s *blockScene) until(what string, holds func() bool) {
	s.t.Helper()
	waittest.Until(s.t, what, holds)
}

func (s *blockScene) do(commands, want string) {
	s.t.Helper()
	resptest.Exchange(s.t, s.other, commands, want)
}

// settle waits until so many clients are blocked, and none has a turn.
func (s *blockScene) settle(blocked int) {
	s.t.Helper()
	s.until("no client tries", func() bool { return s.server.Blocked() == blocked && s.server.Turns() == 0 })
}

// holdTry delays the next try until release is called. It has taken effect by then if ran is set.
func (s *blockScene) holdTry(ran bool) (awaitHeld, release func()) {
	var held atomic.Bool
	released := make(chan struct{})
	s.store.intercept.Store(new(func(ctx context.Context, run func() *kvpb.Response) (r *kvpb.Response) {
		s.store.intercept.Store(nil)
		if ran {
			r, ctx = run(), context.Background()
		}
		held.Store(true)
		select {
		case <-ctx.Done():
			return resptest.Refuse(kvpb.Reason_REASON_DEADLINE, "the client canceled the request")
		case <-released:
		}
		if !ran {
			r = run()
		}
		return r
	}))
	release = sync.OnceFunc(func() { close(released) })
	s.t.Cleanup(release)
	return func() { s.until("a try is in flight", held.Load) }, release
}
