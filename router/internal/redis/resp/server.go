package resp

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/proto/relaypb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/router/internal/redis/execute"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/tracking"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// Server serves the Redis protocol.
type Server struct {
	config Config
	table  table
	budget budget.Budget // budget bounds the memory that commands need. A command that does not fit is refused.
	// lasting limits the memory that clients may hold indefinitely, in a MULTI or a blocked command. That memory also
	// counts against Server.budget.
	lasting budget.Shared
	tickets *tickets
	// The budget "buffers" is for memory that connections can do without. An example is the memory for running many
	// pipelined commands at once. All connections share this budget. When it is used up, they work in smaller steps.
	buffers    budget.Budget
	runID      string
	cursors    *cursors
	keyCounter keyCounter
	stats      stats
	slow       slowLog
	activities activities
	refusals   *refusals
	executor   *execute.Executor
	runner     *optimistic.Runner
	evaluator  *eval.Evaluator
	tracking   *tracking.Table
	// defaultEvents is --redis-notify-keyspace-events. A namespace can override it in the access policy.
	defaultEvents eventClasses
	eventStore    eventStore
	follower      follower
	waits         waitQueues
	started       time.Time
	// masters knows which router Sentinel announces as each namespace's master. It is nil unless FollowMasters was
	// called.
	masters    Masters
	masterAddr string // the address that Sentinel announces when this router is the master

	stopping  atomic.Bool
	stopped   chan struct{} // closed when Server.Stop is first called
	clients   sync.WaitGroup
	shares    *listen.Shares
	rejecting chan struct{} // semaphore for connections being rejected
	conns     connTable
	admitting sync.Mutex // guards nextID, and lets Stop wait for a connection that is being added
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
		rejecting: make(chan struct{}, maxRejecting),
		conns:     connTable{byID: map[int64]*conn{}, byNamespace: map[uint64]*namespaceConns{}},
	}
	s.shares = c.Guard.NewShares(protocol.Redis, c.MaxClients, c.Memory)
	s.budget.Max = c.MaxHeldBytes
	s.lasting.Max = c.MaxHeldBytes
	s.tickets = newTickets(&c)
	s.buffers.Max = c.MaxHeldBytes / 4
	s.budget.Join(c.Memory.Redis)
	s.buffers.Join(c.Memory.RedisBuffers)
	c.Mesh.Hub().Join(c.Memory.Published, c.Memory.Subscriptions)
	s.stopped = make(chan struct{})
	s.waits.store, s.waits.keys = c.Store, map[string]*waitKey{}
	s.waits.bytes.Max = c.MaxHeldBytes / 4
	s.runID = newRunID()
	s.refusals = newRefusals(c.Log)
	s.runner = optimistic.New(optimistic.Config{
		Start: c.Store.StartInternal, StartTxn: c.Store.StartTxnInternal, ShardOf: c.ShardOf,
		Announce: func(claim optimistic.Claim) { eval.AnnounceClaim(c.Mesh, claim) },
		Budget:   &s.budget, CacheBytes: caches.Records, RetryTime: c.RetryTime,
		WideAfterKeys: c.WideAfterKeys, Account: c.Memory.Jobs, Claims: c.Claims,
		Shards: func() int { return c.Store.Status().Shards },
	})
	s.executor = execute.New(execute.Config{
		Store: c.Store, Runner: s.runner, Budget: &s.budget, Sample: s.sampleShared, RetryTime: c.RetryTime,
		PerKey: c.MultiKey == MultiKeyPerKey, SplitMulti: c.SplitMulti,
	})
	s.evaluator = eval.New(eval.Config{
		Mesh: c.Mesh, Runner: s.runner, Budget: &s.budget, Buffers: &s.buffers, MaxMonitorBytes: maxMonitorBytes,
		RunTime: c.RunTime, RetryTime: c.RetryTime, RequestTimeout: c.Store.Timeout, Sample: s.sampleShared, Read: s.readInternal,
		CacheBytes: caches.Scripts, Account: c.Memory.Scripts, Log: c.Log,
	})
	s.tracking = tracking.NewTable(caches.Tracking)
	s.defaultEvents, _ = parseEventClasses(c.KeyspaceEvents) // Config.validate has checked the value
	s.eventStore = eventStore{lock: make(chan struct{}, 1), fullAt: map[uint64]time.Time{}}
	s.follower = follower{server: s}
	c.Mesh.Handle(s.runRelayedOp)
	return s, nil
}

// runRelayedOp handles a router-to-router request about SCAN cursors or scripts. Requests about subscriptions do not
// come here.
func (s *Server) runRelayedOp(op *relaypb.Op) *relaypb.Result {
	switch op.Verb {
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

func (s *Server) admit(ctx context.Context, nc net.Conn, p port) {
	slot := s.shares.Admit(socketOf(nc))
	s.admitting.Lock()
	full := slot == nil || s.stopping.Load()
	var c *conn
	if !full {
		s.nextID++
		c = newConn(ctx, s, nc, s.nextID)
		c.role.port, c.slot = p, slot
		s.conns.add(c)
		s.clients.Add(1)
	}
	s.admitting.Unlock()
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
	s.conns.remove(c)
	_ = c.net.Close()
}

// Stop lets the commands in flight finish, and closes every connection. It returns when all connections are closed.
// If ctx ends first, Stop closes the remaining connections at once and returns.
func (s *Server) Stop(ctx context.Context) {
	s.admitting.Lock()
	if !s.stopping.Swap(true) {
		close(s.stopped)
	}
	s.admitting.Unlock()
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

type countingReader struct {
	io.Reader
	n *atomic.Int64
}

func (c countingReader) Read(b []byte) (int, error) {
	n, err := c.Reader.Read(b)
	c.n.Add(int64(n))
	return n, err
}
