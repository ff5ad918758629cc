package resp

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/proto/relaypb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/router/internal/redis/execute"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/pubsub"
	"github.com/miruvor/miruvor/router/internal/redis/tracking"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/keycount"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
)

// Config configures a Server.
//
// The daemon derives MaxClients and MaxHeldBytes from --memory (internal/process/memory/router.go), so
// their defaults here apply only to other callers.
type Config struct {
	// Store executes requests. Required.
	Store Store
	// TLS, if set, encrypts the connections that Serve accepts.
	TLS *tls.Config
	// Guard identifies clients and checks their rights. If it is nil, there are no users.
	Guard *guard.Guard
	// EditAccess changes the access policy on behalf of a user. It is required if the field Guard is set.
	EditAccess func(ctx context.Context, user, remote string, edit func(*pdpb.AccessPolicy) error) error
	// Mesh carries published messages and scripts to other routers. Its hub must come from NewHub. If Mesh is nil,
	// messages and scripts stay on this server.
	Mesh *pubsub.Mesh
	// Feed serves keyspace events and CLIENT TRACKING. If it is nil, both are refused, as they are when the cluster's
	// feature level is too low.
	Feed Feed
	// KeyspaceEvents is the value of notify-keyspace-events for namespaces without a value of their own. By default
	// no events are sent.
	KeyspaceEvents string
	// Recorder samples scripts and published messages for load reports, and ShardOf finds the shard of a key. Without
	// these two fields, scripts and messages are not reported, and when one shard refuses a commit, all scripts in
	// that commit fail.
	Recorder *load.Recorder
	ShardOf  func(key []byte) ident.ShardID
	// Size estimates the number of keys in a namespace. It waits for a new count until ctx ends. If it is nil, INFO
	// shows no keys.
	Size func(ctx context.Context, n guard.Namespace) keycount.Size
	// Counters serves DBSIZE in a namespace. If it is nil, DBSIZE scans the keys, as it always does in the root
	// namespace.
	Counters guard.ReadCounters
	// Removals counts the evicted and the expired keys of a namespace. It waits for a new count until ctx ends. If it
	// is nil, INFO shows zero for both.
	Removals func(ctx context.Context, n guard.Namespace) (evicted, expired uint64)
	// MaxClients bounds the connections. Default 10,000, as in Redis. Further ones get an error
	// and are closed.
	MaxClients int
	// MaxHeldBytes bounds the memory of the large commands and replies that all connections together hold. Commands
	// beyond this limit are refused with TRYAGAIN. Default 256 MiB.
	MaxHeldBytes int64
	// Combined is nil unless a store runs in this process.
	Combined *Combined
	// Memory makes the server's budgets count towards the router's memory ceiling. It may be the zero value.
	Memory memory.Accounts
	// WriteTimeout bounds sending each 64 KiB of replies. Default 30 s.
	WriteTimeout time.Duration
	// CommandTimeout bounds the wait for the next 64 KiB of an incomplete command. Default 30 s.
	// It also bounds a pause in a large transaction while memory is scarce. Idle connections are
	// never closed.
	CommandTimeout time.Duration
	// MaxCursors bounds the SCAN cursors that are remembered. Beyond it, cursors of the user who holds the most are
	// evicted. Default 65,536.
	MaxCursors int
	// AllowFlush allows FLUSHALL in the root namespace, and FLUSHDB in that namespace's database 0.
	AllowFlush bool
	// OpenKill lets every client of a cluster without users close the connections of others.
	OpenKill bool
	// SplitMulti lets EXEC run one transaction for each tag instead of one over all its keys.
	SplitMulti bool
	// MultiKey says whether commands such as MSET, MGET and DEL are atomic or run per key. Default MultiKeyAtomic.
	MultiKey string
	// Pipelines is whether commands on different keys keep their order. Default PipelinesConcurrent.
	Pipelines string
	// Namespace is the namespace of a connection if neither its user nor its token names one. Default: the root
	// namespace.
	Namespace string
	// Claims receives the claims of all routers' scripts, so that the Store can hold back writes. It may be nil.
	Claims *optimistic.Claims
	// RunTime bounds one run of a script, or of a command with several keys. Default 5 s.
	RunTime time.Duration
	// RetryTime bounds the retries of a script after conflicts. Default 5 s.
	RetryTime time.Duration
	// WideAfterKeys is the number of keys beyond which a job's commit compares key ranges instead of single keys.
	// Only tests set it.
	WideAfterKeys int
	// Version appears in INFO and HELLO.
	Version string
	// Log may be nil, which disables logging.
	Log *slog.Logger
}

func (c Config) withDefaults() Config {
	c.MaxClients = cmp.Or(c.MaxClients, defaultMaxClients)
	c.MaxHeldBytes = cmp.Or(c.MaxHeldBytes, defaultMaxHeldBytes)
	c.WriteTimeout = cmp.Or(c.WriteTimeout, defaultWriteTimeout)
	c.CommandTimeout = cmp.Or(c.CommandTimeout, defaultCommandTimeout)
	c.RunTime = cmp.Or(c.RunTime, defaultRunTime)
	c.RetryTime = cmp.Or(c.RetryTime, defaultRetryTime)
	c.MultiKey = cmp.Or(c.MultiKey, MultiKeyAtomic)
	c.Pipelines = cmp.Or(c.Pipelines, PipelinesConcurrent)
	c.MaxCursors = cmp.Or(c.MaxCursors, defaultMaxCursors)
	if c.Guard == nil {
		c.Guard = guard.Open()
	}
	if c.Mesh == nil {
		c.Mesh = pubsub.NewMesh(NewHub(c.MaxHeldBytes), pubsub.Config{})
	}
	if c.Feed == nil {
		c.Feed = noFeed
	}
	if c.Recorder == nil {
		c.Recorder = load.NewRecorder(time.Now())
	}
	if c.ShardOf == nil {
		c.ShardOf = func([]byte) ident.ShardID { return 0 }
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	return c
}

func (c Config) validate() error {
	if c.Store == nil {
		return errors.New("resp: no store to serve")
	}
	return c.CheckLimits()
}

// CheckLimits checks the fields that flags set. It applies no defaults.
func (c Config) CheckLimits() error {
	switch _, knownClasses := parseEventClasses(c.KeyspaceEvents); {
	case !knownClasses:
		return fmt.Errorf("--redis-notify-keyspace-events is %q: give letters of A%s, such as KEA", c.KeyspaceEvents, classLetters)
	case c.MultiKey != MultiKeyAtomic && c.MultiKey != MultiKeyPerKey:
		return fmt.Errorf("--redis-multi-key is %q: give %s or %s", c.MultiKey, MultiKeyAtomic, MultiKeyPerKey)
	case c.Pipelines != PipelinesConcurrent && c.Pipelines != PipelinesOrdered:
		return fmt.Errorf("--redis-pipelines is %q: give %s or %s", c.Pipelines, PipelinesConcurrent, PipelinesOrdered)
	case c.MaxClients < 1:
		return fmt.Errorf("--redis-max-clients is %d: give a positive number", c.MaxClients)
	case c.MaxHeldBytes < wire.MaxCommandBytes:
		return fmt.Errorf("--redis-max-held-bytes is %d: give at least %d, the size of one command", c.MaxHeldBytes, wire.MaxCommandBytes)
	case c.MaxCursors < 1:
		return fmt.Errorf("--redis-max-cursors is %d: give a positive number", c.MaxCursors)
	}
	return nil
}

// Server serves the Redis protocol.
type Server struct {
	config  Config
	table   table
	budget  budget.Budget // budget bounds the memory that commands need. A command that does not fit is refused.
	lasting budget.Shared // the part of Server.budget that transactions and blocked commands hold
	// buffers bounds the memory that only makes connections faster. When it is used up, connections work in smaller
	// steps.
	buffers    budget.Budget
	runID      string
	cursors    *cursors
	keyCounter keyCounter
	stats      stats
	slow       slowLog
	activities activities
	executor   *execute.Executor
	runner     *optimistic.Runner
	evaluator  *eval.Evaluator
	tracking   *tracking.Table
	events     eventSetting
	eventStore eventStore
	follower   follower
	waits      waitQueues
	started    time.Time
	masters    Masters // nil unless this router has a port that Sentinel announces as the master's
	masterAddr string  // the address at which clients reach this router's master port

	stopping  atomic.Bool
	stopped   chan struct{} // closed when Server.Stop is first called
	clients   sync.WaitGroup
	shares    *listen.Shares
	rejecting chan struct{} // semaphore for connections being rejected
	mu        sync.Mutex
	conns     map[int64]*conn // the open connections, keyed by their IDs
	nextID    int64

	httpWarnedAt atomic.Int64 // the minute of the last warning about HTTP
}

// stats holds the server's counters since it started.
type stats struct {
	accepted, rejected atomic.Int64 // the numbers of accepted and rejected connections
	commands, failed   atomic.Int64
	bytesIn, bytesOut  atomic.Int64
	cursorsLost        atomic.Int64
	events             atomic.Int64 // keyspace events delivered, counted once for each subscription
}

// New prepares a server. Serve must follow.
func New(c Config) (*Server, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	caches := memory.RedisCachesOf(c.MaxHeldBytes)
	s := &Server{
		config: c, table: newTable(), cursors: newCursors(c.Mesh, c.MaxCursors, caches.Cursors), started: time.Now(),
		rejecting: make(chan struct{}, maxRejecting), conns: map[int64]*conn{},
	}
	s.shares = c.Guard.NewShares(c.MaxClients, "--redis-max-clients").Join(c.Memory.RedisConnections)
	s.budget.Max = c.MaxHeldBytes
	s.lasting.Max = c.MaxHeldBytes
	s.buffers.Max = c.MaxHeldBytes / 4
	s.budget.Join(c.Memory.Redis)
	s.buffers.Join(c.Memory.RedisBuffers)
	c.Mesh.Hub().Join(c.Memory.Published, c.Memory.Subscriptions)
	s.stopped = make(chan struct{})
	s.waits.store, s.waits.keys = c.Store, map[string]*waitKey{}
	s.waits.bytes.Max = c.MaxHeldBytes / 4
	s.runID = newRunID()
	s.runner = optimistic.New(optimistic.Config{
		Start: c.Store.StartInternal, StartTxn: c.Store.StartTxnInternal, ShardOf: c.ShardOf,
		Announce: func(claim optimistic.Claim) { eval.AnnounceClaim(c.Mesh, claim) },
		Budget:   &s.budget, CacheBytes: caches.Records, RetryTime: c.RetryTime,
		WideAfterKeys: c.WideAfterKeys, Account: c.Memory.Jobs, Claims: c.Claims,
	})
	s.executor = execute.New(execute.Config{
		Store: c.Store, Runner: s.runner, Sample: s.sampleInJob, RetryTime: c.RetryTime,
		PerKey: c.MultiKey == MultiKeyPerKey, SplitMulti: c.SplitMulti,
	})
	s.evaluator = eval.New(eval.Config{
		Mesh: c.Mesh, Runner: s.runner, Budget: &s.budget, Buffers: &s.buffers, MaxMonitorBytes: maxMonitorBytes,
		RunTime: c.RunTime, RetryTime: c.RetryTime, RequestTimeout: c.Store.Timeout, Sample: s.sampleInJob,
		LimitErrors: []string{errTooManyNames, errTooManyCommandNames}, CacheBytes: caches.Scripts, Account: c.Memory.Scripts, Log: c.Log,
	})
	s.tracking = tracking.NewTable(caches.Tracking)
	s.events.value, _ = parseEventClasses(c.KeyspaceEvents) // Config.validate has checked the value
	s.eventStore = eventStore{turn: make(chan struct{}, 1), fullAt: map[uint64]time.Time{}}
	s.follower = follower{server: s, listeners: map[*conn]string{}, listening: map[string]int{}}
	c.Mesh.Handle(s.runRelayedOp)
	return s, nil
}

// runRelayedOp executes an operation that any router has sent through the mesh, other than an operation on
// subscriptions.
func (s *Server) runRelayedOp(op *relaypb.Op) *relaypb.Result {
	switch op.Verb {
	case relaypb.Verb_VERB_SHARE_EVENT_SETTING:
		s.adoptEvents(op.Payload)
		return &relaypb.Result{Names: [][]byte{s.events.encode()}}
	case relaypb.Verb_VERB_GET_CURSOR, relaypb.Verb_VERB_RETIRE_CURSOR:
		return s.cursors.serve(op)
	default:
		return s.evaluator.Serve(op)
	}
}

// Serve accepts connections until the listener is closed or Stop is called.
// Requests live as long as ctx.
func (s *Server) Serve(ctx context.Context, l net.Listener) error { return s.accept(ctx, l, port{}) }

func (s *Server) accept(ctx context.Context, l net.Listener, p port) error {
	if s.config.TLS != nil {
		l = tls.NewListener(wire.InputListener{Listener: l}, s.config.TLS)
	}
	for {
		nc, err := l.Accept()
		if err != nil {
			if s.stopping.Load() || errors.Is(err, net.ErrClosed) {
				return nil
			}
			if pause, ok := transient(err); ok {
				s.config.Log.Warn("cannot accept connections for now", "cause", err)
				wait(ctx, pause)
				continue
			}
			return fmt.Errorf("accept Redis clients: %w", err)
		}
		s.admit(ctx, nc, p)
	}
}

// transient reports whether an error of Accept may be temporary, as when all file descriptors are in use. If so, it
// also returns how long to pause.
func transient(err error) (time.Duration, bool) {
	var ne net.Error
	if errors.As(err, &ne) {
		return 50 * time.Millisecond, true
	}
	return 0, false
}

func wait(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// admit starts to serve a connection, unless there are too many.
func (s *Server) admit(ctx context.Context, nc net.Conn, p port) {
	slot := s.shares.Admit(socketOf(nc))
	s.mu.Lock()
	full := slot == nil || s.stopping.Load()
	var c *conn
	if !full {
		s.nextID++
		c = newConn(ctx, s, nc, s.nextID)
		c.role.port, c.slot = p, slot
		s.conns[c.id] = c
		s.clients.Add(1)
	}
	s.mu.Unlock()
	if full {
		slot.Release()
		s.stats.rejected.Add(1)
		s.reject(nc)
		return
	}
	s.stats.accepted.Add(1)
	go func() {
		defer s.clients.Done()
		defer s.removeConn(c)
		c.serve()
	}()
}

// reject sends the max-clients error in the background. With TLS the write waits for the handshake, so a silent
// client could otherwise block the accept loop.
func (s *Server) reject(nc net.Conn) {
	select {
	case s.rejecting <- struct{}{}:
	default:
		_ = nc.Close()
		return
	}
	go func() {
		_ = nc.SetDeadline(time.Now().Add(rejectTimeout))
		_, _ = nc.Write([]byte("-" + commands.ErrMaxClients + "\r\n")) // the client may have disconnected
		_ = nc.Close()
		<-s.rejecting
	}()
}

// warnHTTP logs an HTTP request on this port, at most once a minute.
func (s *Server) warnHTTP(client net.Addr) {
	minute := time.Now().Unix() / 60
	last := s.httpWarnedAt.Swap(minute)
	if last != minute {
		s.config.Log.Warn("closed a connection that sent HTTP to the Redis port; possible cross-site attack", "client", client)
	}
}

func (s *Server) removeConn(c *conn) {
	c.slot.Release()
	s.mu.Lock()
	delete(s.conns, c.id)
	s.mu.Unlock()
	_ = c.net.Close()
}

// Stop lets the commands in flight finish, and closes every connection. It returns when all connections are closed.
// If ctx ends first, Stop closes the remaining connections at once and returns.
func (s *Server) Stop(ctx context.Context) {
	if !s.stopping.Swap(true) {
		close(s.stopped)
	}
	for _, c := range s.list() {
		_ = c.net.SetReadDeadline(time.Now()) // wakes a connection that waits for a command
	}
	done := make(chan struct{})
	go func() {
		s.clients.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-ctx.Done():
		s.evaluator.KillAll()
		for _, c := range s.list() {
			_ = c.net.Close()
		}
	}
}

// Clients is how many connections there are.
func (s *Server) Clients() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

// find returns the connection with an ID, or nil.
func (s *Server) find(id int64) *conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.conns[id]
}

// list returns the connections that were not killed, in the order in which they came.
func (s *Server) list() []*conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := make([]*conn, 0, len(s.conns))
	for _, c := range s.conns {
		if !c.killed.Load() {
			all = append(all, c)
		}
	}
	slices.SortFunc(all, func(a, b *conn) int { return int(a.id - b.id) })
	return all
}

// countingReader counts what is read.
type countingReader struct {
	io.Reader
	n *atomic.Int64
}

func (c countingReader) Read(b []byte) (int, error) {
	n, err := c.Reader.Read(b)
	c.n.Add(int64(n))
	return n, err
}
