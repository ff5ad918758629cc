package etcd

import (
	"context"
	"log/slog"
	"math"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/tap"

	"github.com/miruvor/miruvor/internal/net/untrusted"
)

// httpHandler serves all clients but gRPC's libraries (see [begunConn]). Each request is either JSON or gRPC.
type httpHandler struct {
	*Server

	gateway *gateway
	grpc    *grpc.Server // has no listener, and accepts its calls with [acceptRelayed]
	gate    *untrusted.Gate
	streams map[string]bool // the paths of streaming methods
	// refusing counts the refusals over HTTP/2 that are being written. No budget has their memory.
	refusing atomic.Int64
	// running has a unit for each request over HTTP/2. net/http's Shutdown does not wait for one whose client has left.
	running *semaphore.Weighted
}

func (s *Server) newHTTPHandler(methods []method, gateway *gateway, relayed *grpc.Server, gate *untrusted.Gate) *httpHandler {
	h := &httpHandler{Server: s, gateway: gateway, grpc: relayed, gate: gate, streams: map[string]bool{}, running: semaphore.NewWeighted(math.MaxInt64)}
	h.streams[healthpb.Health_Watch_FullMethodName] = true
	for _, m := range methods {
		h.streams["/"+m.service+"/"+m.name] = m.stream != nil
	}
	for path, m := range gateway.methods {
		h.streams[path] = m.stream != nil
	}
	return h
}

func (h *httpHandler) newServer() *http.Server {
	// net/http does not see the TLS of a begunConn, so it takes HTTP/2 by its preface, whatever the handshake has agreed on.
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true)
	return &http.Server{
		Handler: h, Protocols: protocols, ReadHeaderTimeout: handshakeTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeaderBytes,
		// These bound what net/http reads and writes by itself. A call sets its own deadlines.
		ReadTimeout: partTimeout, WriteTimeout: partTimeout,
		DisableClientPriority: true, // No client of a proxy goes before the others.
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: maxStreams, MaxReadFrameSize: maxFrameBytes,
			MaxReceiveBufferPerStream: streamWindowBytes, MaxReceiveBufferPerConnection: connectionWindowBytes,
			SendPingTimeout: pingInterval, PingTimeout: pingTimeout, WriteByteTimeout: partTimeout,
		},
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			return peer.NewContext(ctx, &peer.Peer{Addr: conn.RemoteAddr(), LocalAddr: conn.LocalAddr(), AuthInfo: conn.(*begunConn).auth})
		},
		ErrorLog: slog.NewLogLogger(h.config.Log.Handler(), slog.LevelDebug),
	}
}

// finish waits for the remaining handlers, after the server has closed its connections.
func (h *httpHandler) finish(ctx context.Context) {
	_ = h.running.Acquire(ctx, math.MaxInt64) // fails only if the time is up
	h.grpc.GracefulStop()                     // Any earlier, it would end its running calls.
}

func (h *httpHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor == 2 {
		h.serveHTTP2(w, r)
		return
	}
	ctx, err := h.gateway.accept(r)
	if err != nil {
		w.Header().Set("Connection", "close")
		h.gateway.refuse(w, r, err)
		return
	}
	p := h.newPace(ctx)
	if p.conn != nil {
		p.conn.writer.Store(p)
	}
	h.gateway.ServeHTTP(w, r.WithContext(context.WithValue(ctx, paceKey{}, p)))
}

// serveHTTP2 charges each request, because the limit of connections does not bound them. The connection may be a
// proxy's, so no request ends it.
func (h *httpHandler) serveHTTP2(w http.ResponseWriter, r *http.Request) {
	if !h.running.TryAcquire(1) {
		return // The connection is closed.
	}
	defer h.running.Release(1)
	accept, serve, refuse := h.gateway.accept, h.gateway.ServeHTTP, h.gateway.refuse
	if isGRPC(r.Header.Get("Content-Type")) {
		accept, serve, refuse = h.acceptGRPC, h.serveGRPC, h.relay
	}
	control := http.NewResponseController(w)
	// A client may not take the end of its response. The wait for that must count too, so it comes before the return.
	flush := func() { _ = control.Flush() }
	ctx, err := accept(r)
	var release func()
	if err == nil {
		release, err = h.gate.Reserve(ctx, http2CallBytes+headerBytes(r), h.streams[r.URL.Path])
	}
	if err != nil {
		defer h.refusing.Add(-1)
		if h.refusing.Add(1) > maxRefusals {
			panic(http.ErrAbortHandler) // resets the stream, without waiting for the client
		}
		refuse(w, r, err)
		flush()
		return
	}
	defer release()
	p := h.newPace(ctx)
	p.setReset(func() { _ = control.SetWriteDeadline(time.Unix(1, 0)) })
	defer p.setReset(nil)
	serve(pacedWriter{w, p}, r.WithContext(context.WithValue(ctx, paceKey{}, p)))
	flush()
}

func headerBytes(r *http.Request) int {
	const fieldBytes = 128 // a field's places in the maps of net/http and of gRPC
	size := len(r.RequestURI) + len(r.Host)
	for name, values := range r.Header {
		for _, value := range values {
			size += fieldBytes + len(name) + len(value)
		}
	}
	return size
}

func (h *httpHandler) acceptGRPC(r *http.Request) (context.Context, error) {
	from, _ := peer.FromContext(r.Context())
	return h.identify(r.Context(), from, metadata.MD{
		rpctypes.TokenFieldNameGRPC:    r.Header["Token"],
		rpctypes.TokenFieldNameSwagger: r.Header["Authorization"],
	})
}

// serveGRPC lifts the deadlines, because the gate and the pace bound a call of gRPC. Neither bounds the wait for a client to
// take a small response. So a guest's call keeps a deadline, since all logins share the memory that it holds.
func (h *httpHandler) serveGRPC(w http.ResponseWriter, r *http.Request) {
	control := http.NewResponseController(w)
	var end time.Time
	if !h.streams[r.URL.Path] && trustOf(r.Context()) == untrusted.Unknown {
		end = time.Now().Add(2 * partTimeout) // for the request, and for the response
	}
	_, _ = control.SetReadDeadline(time.Time{}), control.SetWriteDeadline(end) // HTTP/2 has both
	h.relay(w, r, nil)
}

// relay gives a call to gRPC, which either serves it or words its refusal.
func (h *httpHandler) relay(w http.ResponseWriter, r *http.Request, refusal error) {
	from, _ := peer.FromContext(r.Context())
	h.grpc.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), relayedKey{}, relayedCall{from, refusal})))
}

type relayedKey struct{}

type relayedCall struct {
	from    *peer.Peer
	refusal error
}

// acceptRelayed restores the peer, by whose address a call finds its connection. gRPC has replaced that with a text.
func acceptRelayed(ctx context.Context, _ *tap.Info) (context.Context, error) {
	call := ctx.Value(relayedKey{}).(relayedCall)
	return peer.NewContext(ctx, call.from), call.refusal
}

// pacedWriter shows a [pace] how much of one response over HTTP/2 the client takes.
type pacedWriter struct {
	http.ResponseWriter

	pace *pace
}

func (w pacedWriter) Write(data []byte) (int, error) { return w.pace.write(w.ResponseWriter, data) }
func (w pacedWriter) Unwrap() http.ResponseWriter    { return w.ResponseWriter }

// Flush is for gRPC, which does not unwrap.
func (w pacedWriter) Flush() { _ = w.FlushError() }

func (w pacedWriter) FlushError() error { return http.NewResponseController(w.ResponseWriter).Flush() }
