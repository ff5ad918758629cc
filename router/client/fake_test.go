package client_test

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// data is what fake routers serve; several may share it.
type data struct {
	mu      sync.Mutex
	rows    map[string]string
	version uint64
	applied int
	// outcomes are what came of the writes of sessions.
	outcomes map[string]*kvpb.Response
}

// fake is a router of one process.
type fake struct {
	kvpb.UnimplementedKVServer
	*data
	addr     string
	server   *grpc.Server
	pausable *pausableListener

	script func(*kvpb.Request) (*kvpb.Response, bool) // guarded by data.mu
	// scanned ends a scan with an error after so many records, once.
	scanned int
	// deletions are the calls to delete a range.
	deletions []*kvpb.DeleteRangeRequest
}

func newData() *data {
	return &data{rows: map[string]string{}, outcomes: map[string]*kvpb.Response{}}
}

// serve starts a fake router on the address, a free one if it is empty.
func serve(d *data, addr string) *fake {
	if addr == "" {
		addr = "127.0.0.1:0"
	}
	l, err := net.Listen("tcp", addr)
	if err != nil {
		panic(err)
	}
	f := &fake{
		data: d, addr: l.Addr().String(), server: grpc.NewServer(callstream.ServerOptions()...),
		pausable: &pausableListener{Listener: l, goOn: make(chan struct{})},
	}
	kvpb.RegisterKVServer(f.server, f)
	healthpb.RegisterHealthServer(f.server, health.NewServer())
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
	return f.apply(r)
}

func (d *data) apply(r *kvpb.Request) *kvpb.Response {
	d.mu.Lock()
	defer d.mu.Unlock()
	if r.Session == nil {
		return d.do(r)
	}
	name := fmt.Sprint(r.Session.Client, "/", r.Session.Sequence)
	if d.outcomes[name] == nil {
		d.outcomes[name] = d.do(r)
	}
	return proto.Clone(d.outcomes[name]).(*kvpb.Response)
}

// do carries a request out. The lock is held.
func (d *data) do(r *kvpb.Request) *kvpb.Response {
	switch c := r.Call.(type) {
	case *kvpb.Request_BatchWrite:
		answer := &kvpb.BatchWriteResponse{Applied: true}
		for _, w := range c.BatchWrite.Writes {
			put := d.do(&kvpb.Request{Call: &kvpb.Request_Put{Put: w.GetPut()}}).GetPut()
			answer.Answers = append(answer.Answers, &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Put{Put: put}})
		}
		return &kvpb.Response{Answer: &kvpb.Response_BatchWrite{BatchWrite: answer}}
	case *kvpb.Request_Get:
		value, found := d.rows[string(c.Get.Key)]
		return &kvpb.Response{Answer: &kvpb.Response_Get{Get: &kvpb.GetResponse{Found: found, Value: []byte(value), Version: d.version}}}
	case *kvpb.Request_Put:
		old, found := d.rows[string(c.Put.Key)]
		answer := &kvpb.PutResponse{Applied: !found || !c.Put.GetCondition().GetAbsent()}
		if found && (!answer.Applied || c.Put.ReturnPrevious) {
			answer.Previous = &kvpb.Record{Key: c.Put.Key, Value: []byte(old)}
		}
		if answer.Applied {
			d.version++
			d.applied++
			answer.Version = d.version
			d.rows[string(c.Put.Key)] = string(c.Put.Value)
		}
		return &kvpb.Response{Answer: &kvpb.Response_Put{Put: answer}}
	case *kvpb.Request_Delete:
		_, found := d.rows[string(c.Delete.Key)]
		delete(d.rows, string(c.Delete.Key))
		return &kvpb.Response{Answer: &kvpb.Response_Delete{Delete: &kvpb.DeleteResponse{Applied: true, Existed: found}}}
	}
	inc := r.GetIncrement()
	n, _ := strconv.ParseInt(d.rows[string(inc.Key)], 10, 64)
	n += inc.Delta
	d.applied++
	d.rows[string(inc.Key)] = strconv.FormatInt(n, 10)
	return &kvpb.Response{Answer: &kvpb.Response_Increment{Increment: &kvpb.IncrementResponse{Value: n}}}
}

func (f *fake) Scan(r *kvpb.ScanRequest, s grpc.ServerStreamingServer[kvpb.ScanResponse]) error {
	for n, record := range f.sorted(r) {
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

func (f *fake) sorted(r *kvpb.ScanRequest) []*kvpb.Record {
	f.mu.Lock()
	defer f.mu.Unlock()
	var records []*kvpb.Record
	for key, value := range f.rows {
		inside := key >= string(r.Start) && (len(r.End) == 0 || key < string(r.End))
		if inside && strings.HasPrefix(key, string(r.Prefix)) {
			records = append(records, &kvpb.Record{Key: []byte(key), Value: []byte(value)})
		}
	}
	slices.SortFunc(records, func(a, b *kvpb.Record) int { return strings.Compare(string(a.Key), string(b.Key)) })
	if r.Reverse {
		slices.Reverse(records)
	}
	if r.Limit > 0 && len(records) > int(r.Limit) {
		records = records[:r.Limit]
	}
	return records
}
