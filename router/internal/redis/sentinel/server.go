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

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/proto/relaypb"
	"github.com/miruvor/miruvor/router/internal/protocol"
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

	// refreshed is when the list of routers was last known to be up to date. "changed" is when a master last changed.
	refreshed, changed moment
	changes            chan struct{}

	mu    sync.Mutex
	view  atomic.Pointer[view] // readers need no lock; a writer holds mu
	conns map[*conn]struct{}
}

// New returns a Server that owns the listener. The caller must then call Serve or Close.
func New(l net.Listener, c Config) *Server {
	limited := listen.Limit(l, c.Guard.NewShares(protocol.Sentinel, c.MaxClients, c.Memory))
	s := &Server{config: c, listener: limited, commands: newCommands(), conns: map[*conn]struct{}{}}
	s.changes = make(chan struct{}, 1)
	s.view.Store(&view{})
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
			time.Sleep(acceptPause) // file descriptors may have run out; poll, as nothing signals a free one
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
			s.refresh()
		case <-s.ctx.Done():
			return
		}
	}
}

// refresh rereads the list of serving routers, and updates which router is the master of each namespace. It also
// chooses a master for each name in "wanted" that has none. After a change, it wakes the subscribed clients.
//
// If the list from Config.Routers is not up to date, refresh does nothing and returns false.
func (s *Server) refresh(wanted ...name) (current bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Take the time before fetching the list of routers. Otherwise, if the process were paused in between, an old
	// list would get a recent timestamp.
	now := time.Now()
	reports, current := s.config.Routers()
	if !current {
		return false
	}
	old := s.view.Load()
	next := old.next(s.config.Self, reports, s.config.Guard.Policy(), wanted)
	if next.choices != old.choices {
		s.changed.set(now)
	}
	s.view.Store(next)
	s.refreshed.set(now)
	if next.choices != old.choices || !slices.Equal(next.routers, old.routers) {
		for c := range s.conns {
			c.wake()
		}
		select {
		case s.changes <- struct{}{}:
		default:
		}
	}
	return true
}

// awaitView waits until the list of routers and masters is up to date, and returns it. If one of the given names has
// no master yet, awaitView picks a serving router for it, if there is any.
func (s *Server) awaitView(names []name) *view {
	if len(names) == 0 {
		return s.view.Load()
	}
	s.config.AwaitRouters()
	for !s.refresh(names...) {
		if !s.pause() {
			return &view{}
		}
	}
	return s.view.Load()
}

// pause waits for the next refresh. It returns false after Close.
func (s *Server) pause() bool {
	select {
	case <-time.After(refreshInterval):
		return true
	case <-s.ctx.Done():
		return false
	}
}

// Choices returns which router this Sentinel has chosen as the master of each namespace. Routers exchange their
// choices in order to agree. Choices does not block.
func (s *Server) Choices() *relaypb.Choices { return s.view.Load().choices }

// Drain tells subscribers which routers replace this one as master, and then closes the server.
func (s *Server) Drain(ctx context.Context) {
	defer s.Close()
	_ = s.listener.Close() // it may be closed already
	s.refresh()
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
		gauge("routers", "Routers that this one may name as a master, with itself.", func() int64 { return int64(len(s.view.Load().routers)) }),
		counter("rejected_connections", "Sentinel connections rejected at --redis-max-clients.", s.listener.Rejected),
		counter("commands", "Commands of Sentinel clients.", s.served.Load),
		counter("errors", "Commands of Sentinel clients that were answered with an error.", s.failed.Load),
		counter("switch_events", "Events +switch-master that were sent to subscribers.", s.switches.Load),
	)
}
