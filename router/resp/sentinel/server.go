package sentinel

import (
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/listen"
)

// Server answers Sentinel's clients.
type Server struct {
	config   Config
	listener *listen.Limited
	commands map[string]command

	lastID, served, failed, switches atomic.Int64

	ctx        context.Context // ends with Close
	cancel     func()
	goroutines sync.WaitGroup

	mu    sync.Mutex
	group *group // replaced when it changes
	conns map[*conn]struct{}
}

// New takes over a listener. Serve or Close must follow.
func New(l net.Listener, c Config) *Server {
	s := &Server{config: c, listener: listen.Limit(l, c.MaxClients), commands: newCommands(), group: &group{}, conns: map[*conn]struct{}{}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Addr is the address of the listener.
func (s *Server) Addr() string { return s.listener.Addr().String() }

// Serve answers until Drain or Close, and returns when all connections have ended.
func (s *Server) Serve() error {
	defer s.goroutines.Wait()
	s.goroutines.Go(s.followRouters)
	for {
		nc, err := s.listener.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return nil
		case err != nil:
			time.Sleep(acceptPause) // nothing signals that a file descriptor is free
		default:
			s.goroutines.Go(func() { s.serve(nc) })
		}
	}
}

func (s *Server) serve(socket net.Conn) {
	defer socket.Close()
	defer context.AfterFunc(s.ctx, func() { _ = socket.Close() })()
	nc := socket
	if s.config.TLS != nil {
		nc = tls.Server(socket, s.config.TLS)
	}
	c := newConn(s, nc)
	if !c.accept() {
		return
	}
	s.mu.Lock()
	s.conns[c] = struct{}{}
	s.mu.Unlock()
	c.serve()
	s.mu.Lock()
	delete(s.conns, c)
	s.mu.Unlock()
}

func (s *Server) followRouters() {
	tick := time.NewTicker(refreshInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			s.currentGroup()
		case <-s.ctx.Done():
			return
		}
	}
}

// currentGroup returns the routers that serve now. After a change it wakes the subscribers.
func (s *Server) currentGroup() *group {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := newGroup(s.config.Self, s.config.Routers())
	if slices.Equal(next.routers, s.group.routers) {
		return s.group
	}
	s.group = next
	for c := range s.conns {
		c.wake()
	}
	return next
}

// Drain sends subscribers the last change, which names the successors of this router, and closes.
func (s *Server) Drain(ctx context.Context) {
	defer s.Close()
	_ = s.listener.Close() // it may be closed already
	s.currentGroup()
	s.mu.Lock()
	conns := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	for _, c := range conns {
		c.stopping.Store(true)
		c.wake()
	}
	for _, c := range conns {
		select {
		case <-c.done:
		case <-ctx.Done():
			return
		}
	}
}

// Close closes the listener and all connections.
func (s *Server) Close() {
	_ = s.listener.Close() // it may be closed already
	s.cancel()
}

// Register adds the metrics.
func (s *Server) Register(r prometheus.Registerer) {
	const prefix = "miruvor_router_sentinel_"
	counter := func(name, help string, value func() int64) prometheus.Collector {
		return prometheus.NewCounterFunc(prometheus.CounterOpts{Name: prefix + name + "_total", Help: help}, func() float64 { return float64(value()) })
	}
	gauge := func(name, help string, value func() int64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: prefix + name, Help: help}, func() float64 { return float64(value()) })
	}
	r.MustRegister(
		gauge("clients", "Sentinel clients that are connected.", s.listener.Open),
		gauge("routers", "Routers that this one may name as a master, with itself.", func() int64 { return int64(len(s.currentGroup().routers)) }),
		counter("rejected_connections", "Sentinel connections rejected at --redis-max-clients.", s.listener.Rejected),
		counter("commands", "Commands of Sentinel clients.", s.served.Load),
		counter("errors", "Commands of Sentinel clients that were answered with an error.", s.failed.Load),
		counter("switch_events", "Events +switch-master that were sent to subscribers.", s.switches.Load),
	)
}
