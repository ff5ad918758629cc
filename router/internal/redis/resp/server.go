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
	// Mesh carries published messages and scripts to other routers. It must be created with a pubsub.Hub from this
	// package's NewHub. If Mesh is nil, messages and scripts stay on this server.
	Mesh *pubsub.Mesh
	// Feed streams the changes of all keys. Keyspace events and CLIENT TRACKING need this stream. If Feed is nil,
	// CLIENT TRACKING is refused, and subscribers get no keyspace events.
	Feed Feed
	// KeyspaceEvents is the value of notify-keyspace-events for namespaces without a value of their own. By default
	// no events are sent.
	KeyspaceEvents string
	// Recorder samples scripts and published messages for the load statistics. If it is nil, they are not reported.
	//
	// ShardOf returns the shard of a key. When a shard refuses a commit that several scripts share, ShardOf lets the
	// router fail only the scripts that use that shard. If ShardOf is nil, all scripts of the commit fail.
	Recorder *load.Recorder
	ShardOf  func(key []byte) ident.ShardID
	// Size estimates the number of keys in a namespace, for INFO. If ctx ends before a new count is ready, Size
	// returns the previous count. If the field is nil, INFO shows no keys.
	Size func(ctx context.Context, n guard.Namespace) keycount.Size
	// Counters reads the key counts that shards keep for a namespace, so that DBSIZE needs no scan. If it is nil,
	// DBSIZE scans the keys, as it always does in the root namespace.
	Counters guard.ReadCounters
	// Removals asks the shards how many keys of a namespace were evicted, and how many have expired. If ctx ends
	// first, it returns the totals known so far. If the field is nil, INFO shows zero for both.
	Removals func(ctx context.Context, n guard.Namespace) (evicted, expired uint64)
	// MaxClients bounds the connections. Default 10,000, as in Redis. Further ones get an error
	// and are closed.
	MaxClients int
	// MaxHeldBytes bounds the memory of the large commands and replies that all connections together hold. Commands
	// beyond this limit are refused with TRYAGAIN. Default 256 MiB.
	MaxHeldBytes int64
	// Combined is set if a store runs in the same process. It turns on limits that keep Redis clients from
	// overloading that store.
	Combined *Combined
	// Memory holds the accounts through which the server reports its memory use. The router uses them to enforce its
	// overall limit. With the zero value, nothing is reported.
	Memory memory.Accounts
	// WriteTimeout is how long the server may take to send 64 KiB of replies. A client that reads more slowly is
	// disconnected. Default 30 s.
	WriteTimeout time.Duration
	// CommandTimeout is how long the server waits for the next 64 KiB of an incomplete command. While memory is
	// scarce, it is also how long a large MULTI may be idle before it is aborted. It never closes a connection that
	// is idle between commands. Default 30 s.
	CommandTimeout time.Duration
	// MaxCursors bounds the SCAN cursors that are remembered. Beyond it, cursors of the user who holds the most are
	// evicted. Default 65,536.
	MaxCursors int
	// AllowFlush lets FLUSHDB and FLUSHALL empty database 0 of the root namespace, which also holds the keys of gRPC
	// and HTTP clients. Other databases can be flushed without this option.
	AllowFlush bool
	// OpenKill lets any client close other connections with CLIENT KILL while authentication is off.
	OpenKill bool
	// SplitMulti lets EXEC run a separate transaction for each hash tag, instead of one transaction over all its
	// keys.
	SplitMulti bool
	// MultiKey says whether commands such as MSET, MGET and DEL are atomic or run per key. Default MultiKeyAtomic.
	MultiKey string
	// Pipelines decides whether pipelined commands on different keys take effect in order. Default
	// PipelinesConcurrent.
	Pipelines string
	// Namespace is the default namespace of connections. It applies unless the client's user or access token has its
	// own namespace. The empty string means the root namespace.
	Namespace string
	// Claims records the keys that scripts on any router have claimed after repeated conflicts. Config.Store uses it
	// to hold back other writes to those keys. It may be nil.
	Claims *optimistic.Claims
	// RunTime is the time limit for one execution of a job, such as a script. Default 5 s.
	RunTime time.Duration
	// RetryTime bounds the retries of a script after conflicts. Default 5 s.
	RetryTime time.Duration
	// WideAfterKeys is the number of keys above which a job is called wide. To detect conflicts, a wide job checks
	// whole key ranges instead of single keys. Only tests set this field.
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

// CheckLimits validates the fields that come from command-line flags. It applies no defaults, so a limit of zero is
// an error.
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
	config Config
	table  table
	budget budget.Budget // budget bounds the memory that commands need. A command that does not fit is refused.
	// lasting limits the memory that clients may hold indefinitely, in a MULTI or a blocked command. That memory also
	// counts against Server.budget.
	lasting budget.Shared
	// The budget "buffers" is for memory that connections can do without. An example is the memory for running many
	// pipelined commands at once. All connections share this budget. When it is used up, they work in smaller steps.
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
	// masters knows which router Sentinel announces as each namespace's master. It is nil unless FollowMasters was
	// called.
	masters    Masters
	masterAddr string // the address that Sentinel announces when this router is the master

	stopping  atomic.Bool
	stopped   chan struct{} // closed when Server.Stop is first called
	clients   sync.WaitGroup
	shares    *listen.Shares
	rejecting chan struct{} // semaphore for connections being rejected
	mu        sync.Mutex
	conns     map[int64]*conn // the open connections, keyed by their IDs
	nextID    int64

	httpWarnedAt atomic.Int64 // when an HTTP request on the Redis port was last logged, in minutes since 1970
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

// runRelayedOp handles a router-to-router request about notify-keyspace-events, SCAN cursors or scripts. Requests
// about subscriptions do not come here.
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

// Serve accepts connections until the listener is closed or Stop is called. When ctx ends, the requests of these
// connections are canceled.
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

// reject sends the max-clients error and closes the connection. With TLS, the write must wait for the client's
// handshake. So the write runs on a new goroutine, where a silent client cannot block the accept loop.
func (s *Server) reject(nc net.Conn) {
	select {
	case s.rejecting <- struct{}{}:
	default:
		_ = nc.Close()
		return
	}
	go func() {
		_ = nc.SetDeadline(time.Now().Add(rejectTimeout))
		// Ignore a write error, because the connection is closed next anyway.
		_, _ = nc.Write([]byte("-" + commands.ErrMaxClients + "\r\n"))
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
