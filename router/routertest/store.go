package routertest

import (
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/hop"
	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Store is a fake store process. It keeps its address when it is killed and started again.
type Store struct {
	kvpb.UnimplementedShardsServer
	ID   ident.StoreID
	Addr string

	t        testing.TB
	cluster  *Cluster
	tls      tlsconfig.Files
	labels   map[string]string // guarded by Cluster.mu
	silent   atomic.Bool
	mu       sync.Mutex
	server   *grpc.Server // nil while the store is dead
	hops     *hop.Server
	listener net.Listener
	// streams holds the send function of each open stream from a router.
	streams map[*func(*kvpb.Responses) error]bool
}

func newStore(t testing.TB, c *Cluster, id ident.StoreID, files tlsconfig.Files) *Store {
	t.Helper()
	// Choose a port below the ephemeral range. Otherwise an outgoing connection could take the port while the store
	// is down, and the store could not restart.
	ports, err := listen.FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	s := &Store{ID: id, t: t, cluster: c, tls: files, streams: map[*func(*kvpb.Responses) error]bool{}, Addr: fmt.Sprintf("127.0.0.1:%d", ports[0])}
	s.Start()
	t.Cleanup(s.Kill)
	return s
}

// Start makes the store listen. After Kill it listens on the same address as before.
func (s *Store) Start() {
	s.t.Helper()
	listener, err := nettest.Listen(s.Addr)
	if err != nil {
		s.t.Fatal(err)
	}
	creds, err := s.tls.Server()
	if err != nil {
		s.t.Fatal(err)
	}
	hops := hop.NewServer()
	kvpb.RegisterShardsServer(hops, s)
	server := grpc.NewServer(hops.WrapCredentials(creds))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.server, s.hops, s.listener = server, hops, listener
	go func() { _ = server.Serve(silenceableListener{listener, &s.silent}) }()
}

// Silence drops all that the store sends, also its heartbeats, while its connections stay open. To a router, this is a
// frozen process or a silent network.
func (s *Store) Silence(on bool) { s.silent.Store(on) }

type silenceableListener struct {
	net.Listener
	silent *atomic.Bool
}

func (l silenceableListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return silenceableConn{conn, l.silent}, nil
}

type silenceableConn struct {
	net.Conn
	silent *atomic.Bool
}

func (c silenceableConn) Write(p []byte) (int, error) {
	if c.silent.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// Kill stops the store and cuts all its connections. A second call does nothing.
func (s *Store) Kill() {
	s.mu.Lock()
	server, hops, listener := s.server, s.hops, s.listener
	s.server = nil
	s.mu.Unlock()
	if server != nil {
		server.Stop()
		hops.Close()
		_ = listener.Close() // server.Stop does not close the listener if Serve has not begun
	}
}

// fullMessageBytes is the size at which the fake store stops adding responses to a message and begins another.
// Without this limit, many large values could make a message too large to send. Every retry of the requests would
// then fail in the same way.
const fullMessageBytes = 1 << 20

// Serve handles a router's stream. Each incoming message holds a batch of requests. Their responses go back together,
// in as few messages as their size allows. A long poll gets its own message later, so that it does not delay the
// batch. A request gets no response if the test drops it.
func (s *Store) Serve(stream grpc.BidiStreamingServer[kvpb.Requests, kvpb.Responses]) error {
	var sending sync.Mutex
	send := func(answers *kvpb.Responses) error {
		sending.Lock()
		defer sending.Unlock()
		return stream.Send(answers)
	}
	defer s.track(&send)()
	for {
		message, err := stream.Recv()
		if err != nil {
			return err
		}
		s.cluster.messages.Add(1)
		var answers []*kvpb.Response
		for _, r := range message.Requests {
			if r.GetFeedPage() != nil {
				go s.servePage(stream.Context(), r, send)
				continue
			}
			if wait := r.GetWait(); wait != nil && !wait.Cancel {
				go s.serveWait(s.cluster.beginWait(stream.Context(), wait.Id), r, send)
				continue
			} else if wait != nil {
				s.cluster.endWait(wait.Id)
			}
			if answer := s.answer(r); answer != nil {
				answer.Id = r.Id
				answers = append(answers, answer)
			}
		}
		if err := sendInMessages(answers, send); err != nil {
			return err
		}
	}
}

func sendInMessages(answers []*kvpb.Response, send func(*kvpb.Responses) error) error {
	for len(answers) > 0 {
		n := 0
		for size := 0; n < len(answers) && size < fullMessageBytes; n++ {
			size += answers[n].SizeVT()
		}
		if err := send(&kvpb.Responses{Responses: answers[:n]}); err != nil {
			return err
		}
		answers = answers[n:]
	}
	return nil
}
