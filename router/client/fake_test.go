package client_test

import (
	"net"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/fsmtest"
)

// fake is a router of one process.
type fake struct {
	kvpb.UnimplementedKVServer
	data     *fsmtest.Store
	addr     string
	server   *grpc.Server
	pausable *pausableListener

	mu     sync.Mutex
	script func(*kvpb.Request) (*kvpb.Response, bool)
	// scanned ends a scan with an error after so many records, once.
	scanned int
	// deletions are the calls to delete a range.
	deletions []*kvpb.DeleteRangeRequest
	// watches has the messages for each of the next calls to watch, and resumedFrom the tokens of all calls so far.
	watches     [][]*kvpb.WatchResponse
	resumedFrom []string
}

// newData returns what fake routers serve; several may share it.
func newData() *fsmtest.Store { return fsmtest.NewStore(fsmtest.Options{}) }

// serve starts a fake router on the address, a free one if it is empty.
func serve(d *fsmtest.Store, addr string) *fake { return serveWith(d, addr, func(*fake) {}) }

// serveWith lets register add services to the router.
func serveWith(d *fsmtest.Store, addr string, register func(*fake)) *fake {
	if addr == "" {
		addr = "127.0.0.1:0"
	}
	l, err := nettest.Listen(addr)
	if err != nil {
		panic(err)
	}
	f := &fake{
		data: d, addr: l.Addr().String(), server: grpc.NewServer(callstream.ServerOptions()...),
		pausable: &pausableListener{Listener: l, goOn: make(chan struct{})},
	}
	kvpb.RegisterKVServer(f.server, f)
	healthpb.RegisterHealthServer(f.server, health.NewServer())
	register(f)
	go func() { _ = f.server.Serve(f.pausable) }()
	return f
}

// pausableListener simulates a stopped process: the kernel accepts data that is never read.
type pausableListener struct {
	net.Listener

	stopped atomic.Bool
	goOn    chan struct{}
}

func (d *pausableListener) Accept() (net.Conn, error) {
	c, err := d.Listener.Accept()
	return &caller{c, d}, err
}

type caller struct {
	net.Conn

	pausable *pausableListener
}

func (c *caller) Read(to []byte) (int, error) {
	n, err := c.Conn.Read(to)
	if c.pausable.stopped.Load() {
		<-c.pausable.goOn
	}
	return n, err
}

func (f *fake) play(script func(*kvpb.Request) (*kvpb.Response, bool)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.script = script
}

func (f *fake) Stream(s grpc.BidiStreamingServer[kvpb.Requests, kvpb.Responses]) error {
	for {
		m, err := s.Recv()
		if err != nil {
			return nil
		}
		answers := &kvpb.Responses{}
		for _, r := range m.Requests {
			if a := f.answer(r); a != nil {
				a.Id = r.Id
				answers.Responses = append(answers.Responses, a)
			}
		}
		if err := s.Send(answers); err != nil {
			return err
		}
	}
}

func (f *fake) answer(r *kvpb.Request) *kvpb.Response {
	f.mu.Lock()
	script := f.script
	f.mu.Unlock()
	if script != nil {
		if a, played := script(r); played {
			return a
		}
	}
	return f.data.Do(r)
}

func (f *fake) Scan(r *kvpb.ScanRequest, s grpc.ServerStreamingServer[kvpb.ScanResponse]) error {
	for n, record := range f.data.Scan(r) {
		f.mu.Lock()
		broken := f.scanned > 0 && n == f.scanned
		if broken {
			f.scanned = 0
		}
		f.mu.Unlock()
		if broken {
			return kvpb.Errorf(kvpb.Reason_REASON_SHUTTING_DOWN, "this router is stopping")
		}
		if err := s.Send(&kvpb.ScanResponse{Records: []*kvpb.Record{record}}); err != nil {
			return err
		}
	}
	return nil
}

// DeleteRange ends with an error behind the first step, but for the third call.
func (f *fake) DeleteRange(r *kvpb.DeleteRangeRequest, s grpc.ServerStreamingServer[kvpb.DeleteRangeResponse]) error {
	f.mu.Lock()
	f.deletions = append(f.deletions, r)
	calls := len(f.deletions)
	f.mu.Unlock()
	if calls == 3 {
		return s.Send(&kvpb.DeleteRangeResponse{Deleted: 1})
	}
	if err := s.Send(&kvpb.DeleteRangeResponse{Deleted: 1, NextPageToken: []byte{byte(calls)}}); err != nil {
		return err
	}
	if calls == 2 {
		return kvpb.Errorf(kvpb.Reason_REASON_SESSION_EXPIRED, "the shard has forgotten the call")
	}
	return kvpb.Errorf(kvpb.Reason_REASON_CLOCK_SKEW, "the call has taken 5 minutes")
}
