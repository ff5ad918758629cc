package rest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
)

// Server serves the HTTP API on one address.
type Server struct {
	listener net.Listener
	http     *http.Server
	secure   bool
}

// Listen opens the port. Nothing is answered before Serve.
func Listen(c Config) (*Server, error) {
	c = c.withDefaults()
	h, err := newHandler(c)
	if err != nil {
		return nil, err
	}
	limited, err := c.Open()
	if err != nil {
		return nil, err
	}
	h.meter.watch(c.Metrics, limited)
	return &Server{
		listener: limited,
		secure:   c.TLS != nil,
		http: &http.Server{
			Handler:           h,
			TLSConfig:         c.TLS,
			ReadHeaderTimeout: c.HeaderTimeout,
			ReadTimeout:       c.ReadTimeout,
			// This timeout matters only if net/http responds without calling a handler, for example to an unsupported
			// Expect header. Handlers set their own write deadlines.
			WriteTimeout:   c.ReadTimeout + c.WriteTimeout,
			IdleTimeout:    c.IdleTimeout,
			MaxHeaderBytes: c.MaxHeaderBytes,
			ConnContext:    withConn,
			ConnState:      h.meter.connection,
			// The errors that net/http logs are mostly caused by clients, so they get only the debug level.
			ErrorLog: slog.NewLogLogger(c.Log.Handler(), slog.LevelDebug),
		},
	}, nil
}

// Addr returns the listening address.
func (s *Server) Addr() string { return s.listener.Addr().String() }

// Serve answers requests until Drain or Close is called, and then returns nil.
func (s *Server) Serve() error {
	serve := s.http.Serve
	if s.secure {
		serve = func(l net.Listener) error { return s.http.ServeTLS(l, "", "") }
	}
	if err := serve(s.listener); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve HTTP on %s: %w", s.Addr(), err)
	}
	return nil
}

// Drain stops accepting connections, and waits for the requests in flight. When ctx ends, it aborts the remaining
// requests.
func (s *Server) Drain(ctx context.Context) {
	if s.http.Shutdown(ctx) != nil {
		_ = s.http.Close() // abort the remaining requests
	}
}

// Close releases the port if Serve was never called.
func (s *Server) Close() { _ = s.listener.Close() }

type connKey struct{}

func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// connOf returns nil for a request that has not come through a [Server].
func connOf(r *http.Request) net.Conn {
	conn, _ := r.Context().Value(connKey{}).(net.Conn)
	return conn
}

// remoteOf returns the address by which functions such as Port.RefuseSurplus know a request's connection.
func remoteOf(r *http.Request) net.Addr {
	if conn := connOf(r); conn != nil {
		return conn.RemoteAddr()
	}
	return nil
}
