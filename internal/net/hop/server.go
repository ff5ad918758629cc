package hop

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"storj.io/drpc"
	"storj.io/drpc/drpcmetadata"
	"storj.io/drpc/drpcmigrate"
	"storj.io/drpc/drpcserver"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/dial"
)

// Server serves the streams of its registered services, on connections that a gRPC server accepts. Call Close when
// the Server is no longer needed.
type Server struct {
	// Cluster, if not zero, makes the server refuse callers that name another cluster. Set this field before the
	// first connection.
	Cluster ident.ClusterID
	// Locate returns the address of the store to which a connection should be relayed, or "" to refuse the
	// connection. If Locate is nil, the server relays nothing. Set this field before the first connection.
	Locate func(ident.StoreID) string
	// Dial, if not nil, opens relayed connections in place of a TCP dial. Set this field before the first connection.
	Dial dial.Func

	relayed chan struct{}     // holds one element for each relayed connection
	methods map[string]method // the RPC handlers by full method name; filled before the first connection
	drpc    *drpcserver.Server
	ctx     context.Context
	stop    context.CancelFunc

	mu     sync.Mutex
	closed bool
	served sync.WaitGroup // counts the goroutines that serve connections or send heartbeats
}

type method struct {
	service any
	serve   grpc.StreamHandler
}

// NewServer returns a server that has no service yet.
func NewServer() *Server {
	s := &Server{methods: map[string]method{}, relayed: make(chan struct{}, maxRelayed)}
	o := options()
	o.InactivityTimeout = idleTimeout
	s.drpc = drpcserver.NewWithOptions(s, drpcserver.Options{Manager: o})
	s.ctx, s.stop = context.WithCancel(context.Background())
	return s
}

// RegisterService implements grpc.ServiceRegistrar. It registers only the service's streaming methods.
func (s *Server) RegisterService(desc *grpc.ServiceDesc, service any) {
	for i := range desc.Streams {
		d := &desc.Streams[i]
		s.methods["/"+desc.ServiceName+"/"+d.StreamName] = method{service, d.Handler}
	}
}

// HandleRPC implements drpc.Handler.
func (s *Server) HandleRPC(from drpc.Stream, name string) error {
	metadata, _ := drpcmetadata.Get(from.Context())
	if cluster, ok := metadata[clusterKey]; ok && s.Cluster != 0 && cluster != s.Cluster.String() {
		return fmt.Errorf("wrong cluster: the store at this address belongs to cluster %v, not to cluster %.16s; "+
			"if the cluster was replaced, restart the router", s.Cluster, cluster)
	}
	if err := from.MsgSend(nil, heartbeat{}); err != nil {
		return err
	}
	s.served.Go(func() { sendHeartbeats(from, metadata[mayIdleKey] != "") })
	m, ok := s.methods[name]
	if !ok {
		return finalStatus{status.Newf(codes.Unimplemented, "unknown method %s", name)}
	}
	return finalStatus{status.Convert(m.serve(m.service, serverStream{stream{from}}))}
}

// WrapCredentials returns an option that lets this DRPC Server share the port of a gRPC server. The gRPC server does
// each handshake with the given credentials, and hands the connection over to this Server if the client speaks DRPC.
func (s *Server) WrapCredentials(c credentials.TransportCredentials) grpc.ServerOption {
	return grpc.Creds(protocolMux{c, s})
}

type protocolMux struct {
	credentials.TransportCredentials

	server *Server
}

func (d protocolMux) Clone() credentials.TransportCredentials {
	return protocolMux{d.TransportCredentials.Clone(), d.server}
}

// ServerHandshake does the TLS handshake, and then reads the first bytes to tell which protocol the client speaks. It
// hands DRPC connections and relay requests to d.server, and returns all other connections to gRPC.
func (d protocolMux) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c, info, err := d.TransportCredentials.ServerHandshake(raw)
	if err != nil {
		return nil, nil, err
	}
	prefix := make([]byte, len(drpcmigrate.DRPCHeader))
	if _, err := io.ReadFull(c, prefix); err != nil {
		return nil, nil, err
	}
	var handle func(net.Conn)
	switch string(prefix) {
	case drpcmigrate.DRPCHeader:
		handle = d.server.serveStreams
	case relayHeader:
		handle = d.server.relay
	default:
		return &peekedConn{Conn: c, prefix: prefix}, info, nil
	}
	if err := setUserTimeout(raw); err != nil {
		return nil, nil, err
	}
	d.server.serve(c, handle)
	return nil, nil, credentials.ErrConnDispatched
}

// serve runs the handler for a connection in a new goroutine. If the server is already closed, serve closes the
// connection instead.
func (s *Server) serve(c net.Conn, handle func(net.Conn)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		_ = c.Close() // the remote caller notices the closed connection
		return
	}
	s.served.Go(func() { handle(c) })
}

func (s *Server) serveStreams(c net.Conn) {
	p := newPace()
	_ = s.drpc.ServeOne(context.WithValue(s.ctx, paceKey{}, p), servedConn{c, p}) // the error only says that the connection has ended
}

// Close closes all connections, and waits for the goroutines that serve them to end.
func (s *Server) Close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.stop()
	s.served.Wait()
}

// peekedConn is a connection whose first bytes were already read to detect its protocol. Read returns those bytes
// again before any others.
type peekedConn struct {
	net.Conn

	prefix []byte
}

func (b *peekedConn) Read(to []byte) (int, error) {
	if len(b.prefix) == 0 {
		return b.Conn.Read(to)
	}
	n := copy(to, b.prefix)
	b.prefix = b.prefix[n:]
	return n, nil
}
