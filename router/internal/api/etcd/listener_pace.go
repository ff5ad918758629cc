package etcd

import (
	"context"
	"io"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"

	"github.com/miruvor/miruvor/internal/net/vtcodec"
)

// pace follows a call's client while responses hold memory for it. If the client takes less than paceBytes in a
// paceInterval while others need that memory, its connection is closed, unless its tenant holds little. Ending only the call
// would free nothing, because gRPC sends the status after the queued responses. net/http can reset one stream of
// HTTP/2, so that is tried first, and spares the other clients of a proxy.
type pace struct {
	server *Server
	shares *shares
	taken  atomic.Int64 // bytes since the interval began

	mu        sync.Mutex
	conn      *clientConn // nil if it was closed before the call began
	reset     func()      // resets the call's stream; nil unless that is possible
	timer     *time.Timer
	responses int
	bytes     int   // of Config.UnreadResponses
	refusals  int64 // when the interval began
}

type paceKey struct{}

// newPace returns the pace that [httpHandler] has given to a call, or else a new one.
func (s *Server) newPace(ctx context.Context) *pace {
	if p, ok := ctx.Value(paceKey{}).(*pace); ok {
		return p
	}
	p := &pace{server: s, shares: s.sharesOf(ctx)}
	if from, ok := peer.FromContext(ctx); ok {
		conn, _ := s.conns.Load(from.Addr)
		p.conn, _ = conn.(*clientConn)
	}
	return p
}

// awaitClient counts a response that waits for its stream with memory of its own, until done is called.
func awaitClient(ctx context.Context) (done func()) {
	p, ok := ctx.Value(paceKey{}).(*pace)
	if !ok {
		return func() {}
	}
	p.hold(0)
	return func() { p.release(0) }
}

func (p *pace) setReset(reset func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reset = reset
}

// write counts each part of a response as the client takes it.
func (p *pace) write(to io.Writer, data []byte) (written int, _ error) {
	for part := range slices.Chunk(data, partBytes) {
		n, err := to.Write(part)
		p.taken.Add(int64(n))
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}

// hold takes over the acquired bytes of a response.
func (p *pace) hold(bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.bytes += bytes
	if p.responses++; p.responses == 1 || p.closed() {
		p.beginInterval()
	}
}

func (p *pace) release(bytes int) {
	p.forget(bytes)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.responses == 0 {
		p.timer.Stop()
	}
}

// forget is release for the garbage collector, which must not touch a timer in a test's virtual time.
func (p *pace) forget(bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free(min(bytes, p.bytes))
	p.responses--
}

func (p *pace) free(bytes int) {
	p.bytes -= bytes
	p.server.spaces.releaseUnread(p.shares, bytes)
}

func (p *pace) closed() bool { return p.conn == nil || p.conn.closed.Load() }

func (p *pace) beginInterval() {
	p.taken.Store(0)
	p.refusals = p.server.spaces.refusals.Load()
	if p.timer == nil {
		p.timer = time.AfterFunc(paceInterval, p.check)
	} else {
		p.timer.Reset(paceInterval)
	}
}

func (p *pace) check() {
	p.mu.Lock()
	defer p.mu.Unlock()
	needed := p.server.config.UnreadResponses.Scarce() || p.server.spaces.refusals.Load() != p.refusals
	switch {
	case p.responses == 0:
	case p.closed(): // gRPC does not free the buffers of a closed connection.
		p.free(p.bytes)
	case !needed || p.taken.Load() >= paceBytes || p.server.spaces.holdsLittle(p.shares, 0):
		p.beginInterval()
	case p.reset != nil:
		p.warn("ending a call of etcd's API")
		p.reset()
		p.reset = nil
		p.beginInterval() // The reset cannot be written if the whole connection has stalled.
	default:
		p.warn("closing a connection to etcd's API")
		_ = p.conn.Close()
		p.free(p.bytes)
	}
}

// limitSend ends the call unless stop is called in time. As in check, it closes the connection only if it has to.
func (p *pace) limitSend(timeout time.Duration) (stop func()) {
	end := func(mayReset bool) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if mayReset && p.reset != nil {
			p.reset()
		} else if p.conn != nil {
			_ = p.conn.Close()
		}
	}
	first, last := time.AfterFunc(timeout, func() { end(true) }), time.AfterFunc(timeout+paceInterval, func() { end(false) })
	return func() {
		first.Stop()
		last.Stop()
	}
}

func (p *pace) warn(action string) {
	p.server.config.Log.Warn(action+", because its client does not read responses whose memory others need",
		"client", p.conn.RemoteAddr().String(), "bytes", p.bytes)
}

// noRoom refuses a response for lack of memory, which also tells each [pace] that memory is needed.
func (s *spaces) noRoom() error {
	s.refusals.Add(1)
	return rpctypes.ErrGRPCRequestTooManyRequests
}

// clientConn is a connection that its calls can find by the remote address.
type clientConn struct {
	net.Conn

	server *Server
	closed atomic.Bool
	// writer is the pace of the latest call over HTTP/1, which has one at a time.
	writer atomic.Pointer[pace]
	expiry atomic.Pointer[time.Timer] // set by closeAtExpiry
	// certificate is set by tenantMeters.noteCertificate.
	certificate atomic.Pointer[certificate]
}

func (s *Server) register(conn net.Conn) *clientConn {
	c := &clientConn{Conn: conn, server: s}
	s.conns.Store(c.RemoteAddr(), c)
	return c
}

func (c *clientConn) Write(data []byte) (int, error) {
	if p := c.writer.Load(); p != nil {
		return p.write(c.Conn, data)
	}
	return c.Conn.Write(data)
}

func (c *clientConn) Close() error {
	c.closed.Store(true)
	if expiry := c.expiry.Load(); expiry != nil {
		expiry.Stop()
	}
	c.server.conns.Delete(c.RemoteAddr())
	return c.Conn.Close()
}

func (c *clientConn) CloseWrite() error { return closeWrite(c.Conn) }

// pacedMessage is a response whose cost has been acquired. It must be sent exactly once.
type pacedMessage struct {
	sizedMessage

	pace *pace
	cost int
}

// pacedCodec gives gRPC a pacedMessage in parts. gRPC frees each when it has written it, which shows the client's pace.
type pacedCodec struct{ encoding.CodecV2 }

func (c pacedCodec) Marshal(message any) (mem.BufferSlice, error) {
	m, ok := message.(*pacedMessage)
	if !ok {
		return c.CodecV2.Marshal(message)
	}
	p, cost := m.pace, m.cost
	p.hold(cost)
	pool := &partPool{BufferPool: vtcodec.Buffers, whole: vtcodec.Buffers.Get(m.size), pace: p, cost: cost}
	if _, err := m.MarshalToSizedBufferVT(*pool.whole); err != nil {
		p.release(cost)
		return nil, err
	}
	// gRPC drops a message without freeing it if its stream has just been reset.
	pool.dropped = runtime.AddCleanup(pool, p.forget, cost)
	parts := make(mem.BufferSlice, max(1, m.size/partBytes))
	pool.left.Store(int64(len(parts)))
	for i := range parts {
		part := (*pool.whole)[i*partBytes:]
		if i < len(parts)-1 { // The last part takes the remainder, because gRPC does not return tiny buffers.
			part = part[:partBytes]
		}
		parts[i] = mem.NewBuffer(&part, pool)
	}
	return parts, nil
}

// partPool takes back the parts of one encoded response.
type partPool struct {
	mem.BufferPool

	whole   *[]byte
	left    atomic.Int64
	pace    *pace
	cost    int
	dropped runtime.Cleanup
}

func (p *partPool) Put(part *[]byte) {
	p.pace.taken.Add(int64(len(*part)))
	if p.left.Add(-1) == 0 {
		p.dropped.Stop()
		p.pace.release(p.cost)
		p.BufferPool.Put(p.whole)
	}
}
