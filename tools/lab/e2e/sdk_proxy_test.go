package e2e

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// faultyRouters are two gRPC proxies before one router. They share their faults, so a fault strikes
// whichever one the client chooses.
type faultyRouters struct {
	router   *grpc.ClientConn
	fronts   [2]*front
	balancer *tcpBalancer // before the first front

	mu           sync.Mutex
	onNextReply  func(*front) // replaces the reply to the next write; no other fault strikes before it
	stopNext     bool
	busyRequests int
	busyProbes   int
	lostProbes   int
	loginDelay   time.Duration
	busyLast     bool
	skewMs       int64
	pauseStreams bool
	dropTokens   bool
	loseHistory  bool
	streaming    *front // has the newest scan or watch
	shared       bool   // a message had several requests
	held         *heldAnswers
}

func newFaultyRouters(t *testing.T, router *grpc.ClientConn, creds credentials.TransportCredentials) *faultyRouters {
	p := &faultyRouters{router: router}
	for i := range p.fronts {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		f := &front{Listener: listener}
		forward := func(_ any, client grpc.ServerStream) error { return p.forward(f, client) }
		server := grpc.NewServer(grpc.Creds(creds), grpc.UnknownServiceHandler(forward), grpc.MaxRecvMsgSize(callstream.MaxMessageBytes))
		go server.Serve(f)
		t.Cleanup(func() {
			f.setState(dead)
			server.Stop()
		})
		p.fronts[i] = f
	}
	p.balancer = newTCPBalancer(t, p.fronts[0].Addr().String())
	return p
}

func (p *faultyRouters) addrs() string {
	return p.fronts[0].Addr().String() + "," + p.fronts[1].Addr().String()
}

// arm reports whether it knows the fault.
func (p *faultyRouters) arm(fault string, count int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch fault {
	case "lose-reply": // the next write takes effect, and the connection breaks
		p.onNextReply = func(f *front) { f.setState(serving) }
	case "die": // likewise, and the router stays down
		p.onNextReply = func(f *front) { f.setState(dead) }
	case "hang": // likewise, but its connections stay open and carry nothing
		p.onNextReply = func(f *front) { f.setState(silent) }
	case "hang-machine": // likewise for the connections through the balancer, and for count new ones
		p.onNextReply = func(*front) { p.balancer.loseMachine(count) }
	case "lose-machine": // the same at once
		p.pauseStreams = false
		p.balancer.loseMachine(count)
	case "slow-connections": // those through the balancer begin after count ms
		p.balancer.slowDown(time.Duration(count) * time.Millisecond)
	case "slow-logins": // each test of the credentials takes count ms
		p.loginDelay = time.Duration(count) * time.Millisecond
	case "stop": // the router of the next request announces its stop, and refuses all from then on
		p.stopNext = true
	case "busy": // count requests are refused
		p.busyRequests = count
	case "busy-probes": // count tests of the credentials are refused, with BUSY and NOT_READY in turn
		p.busyProbes = count
	case "lose-probes": // count tests of the credentials get no answer from the router, after those that are refused
		p.lostProbes = count
	case "busy-last-write": // of the next batch
		p.busyLast = true
	case "skew": // the cluster's clock is count ms ahead
		p.skewMs = int64(count)
	case "pause-streams": // scans and watches pause after one message, until a cut
		p.pauseStreams = true
	case "drop-tokens": // watches get changes without tokens, until a cut
		p.dropTokens = true
	case "hang-streams": // the router of the scan or watch falls silent
		p.streaming.setState(silent)
	case "cut", "heal", "lose-history": // all connections break; with the last, the next watch with a token is refused
		p.pauseStreams, p.dropTokens, p.loseHistory = false, false, fault == "lose-history"
		for _, f := range p.fronts {
			f.setState(serving)
		}
	default:
		return false
	}
	return true
}

// locked reads or changes the faults.
func (p *faultyRouters) locked(f func() bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return f()
}

// forward serves one call of any method.
func (p *faultyRouters) forward(f *front, client grpc.ServerStream) error {
	name, _ := grpc.MethodFromServerStream(client)
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.Replace(plainkeys.KVMethod(name)[1:], "/", ".", 1)))
	if err != nil {
		return err
	}
	method := found.(protoreflect.MethodDescriptor)
	headers, _ := metadata.FromIncomingContext(client.Context())
	ctx, cancel := context.WithCancelCause(metadata.NewOutgoingContext(client.Context(), headers))
	defer cancel(nil)
	router, err := p.router.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, name)
	if err != nil {
		return err
	}
	c := &proxiedCall{faultyRouters: p, front: f, client: client, onReply: map[uint64]func(*kvpb.Response) bool{}}
	go func() {
		if err := c.forwardRequests(router, method.Input()); err != nil {
			cancel(err)
		}
	}()
	for {
		m := newMessage(method.Output())
		if err := router.RecvMsg(m); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		if _, isProbe := m.(*kvpb.BatchGetResponse); isProbe {
			p.delayLogin()
			header, _ := router.Header()
			_ = client.SetHeader(header) // the send fails too
		}
		c.holdBack(m)
		pause := c.editReplies(m)
		if err := c.send(m); err != nil {
			return err
		}
		if pause {
			<-ctx.Done()
		}
	}
}

func (p *faultyRouters) delayLogin() {
	p.mu.Lock()
	delay := p.loginDelay
	p.mu.Unlock()
	time.Sleep(delay) // this is the fault
}

func newMessage(d protoreflect.MessageDescriptor) proto.Message {
	t, _ := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
	return t.New().Interface()
}

// proxiedCall is one gRPC call through a front.
type proxiedCall struct {
	*faultyRouters
	front   *front
	client  grpc.ServerStream
	sending sync.Mutex
	// onReply changes the reply to a request, and reports whether it goes on to the client. It needs mu.
	onReply map[uint64]func(*kvpb.Response) bool
	scan    *kvpb.ScanRequest // if the call is one; needs mu
}

func (c *proxiedCall) send(m proto.Message) error {
	c.sending.Lock()
	defer c.sending.Unlock()
	return c.client.SendMsg(m)
}

func (c *proxiedCall) forwardRequests(router grpc.ClientStream, input protoreflect.MessageDescriptor) error {
	for {
		m := newMessage(input)
		if err := c.client.RecvMsg(m); err != nil {
			return router.CloseSend()
		}
		reply, err := c.editRequests(m)
		if err != nil {
			return err
		}
		if reply != nil {
			_ = c.send(reply) // the next read fails too
		}
		_ = router.SendMsg(m) // the router's status has the cause
	}
}

// editRequests takes out the requests that the proxy answers itself, and returns those answers.
func (c *proxiedCall) editRequests(m proto.Message) (proto.Message, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	gone := kvpb.Detail(kvpb.Reason_REASON_HISTORY_GONE, "injected")
	switch m := m.(type) {
	case *kvpb.Requests:
		c.shared = c.shared || len(m.Requests) > 1
		var refusals []*kvpb.Response
		requests := m.Requests
		m.Requests = nil
		for _, r := range requests {
			own := c.editRequest(r)
			refusals = append(refusals, own...)
			if own == nil {
				m.Requests = append(m.Requests, r)
			}
		}
		if refusals != nil {
			return &kvpb.Responses{Responses: refusals}, nil
		}
	case *kvpb.ScanRequest:
		c.scan = m
	case *kvpb.BatchGetRequest:
		if len(m.Keys) == 0 && c.busyProbes > 0 {
			c.busyProbes--
			return nil, kvpb.Errorf([]kvpb.Reason{kvpb.Reason_REASON_NOT_READY, kvpb.Reason_REASON_BUSY}[c.busyProbes%2], "injected")
		}
		if len(m.Keys) == 0 && c.lostProbes > 0 {
			c.lostProbes--
			return nil, grpcstatus.Error([]codes.Code{codes.Unavailable, codes.DeadlineExceeded}[c.lostProbes%2], "injected")
		}
	case *kvpb.WatchRequest:
		if c.losesHistory(m) {
			return nil, kvpb.Error(gone)
		}
	case *kvpb.WatchesRequest:
		for _, control := range m.Controls {
			if c.losesHistory(control.Start) {
				m.Controls = nil
				return &kvpb.WatchesResponse{Messages: []*kvpb.WatchMessage{{Id: control.Id, End: gone}}}, nil
			}
		}
	}
	return nil, nil
}

func (c *proxiedCall) losesHistory(r *kvpb.WatchRequest) bool {
	if !c.loseHistory || len(r.GetResumeToken()) == 0 {
		return false
	}
	c.loseHistory = false
	return true
}

// editRequest returns nil if the request goes on to the router.
func (c *proxiedCall) editRequest(r *kvpb.Request) []*kvpb.Response {
	refusal := func(id uint64, reason kvpb.Reason) *kvpb.Response {
		return &kvpb.Response{Id: id, Answer: &kvpb.Response_Error{Error: kvpb.Detail(reason, "injected")}}
	}
	if r.Session != nil {
		r.Session.FirstSentMs -= uint64(c.skewMs)
	}
	switch batch := r.GetBatchWrite(); {
	case c.onNextReply != nil && r.Session != nil:
		strike := c.onNextReply
		c.onNextReply = nil
		c.onReply[r.Id] = func(*kvpb.Response) bool {
			strike(c.front)
			return false
		}
	case c.stopNext || c.front.stopping:
		c.stopNext, c.front.stopping = false, true
		return []*kvpb.Response{refusal(0, kvpb.Reason_REASON_SHUTTING_DOWN), refusal(r.Id, kvpb.Reason_REASON_SHUTTING_DOWN)}
	case r.GetGet() != nil && c.held.has(r.GetGet().Key):
		c.onReply[r.Id] = c.sendAfter(c.held)
	case c.busyRequests > 0:
		c.busyRequests--
		return []*kvpb.Response{refusal(r.Id, kvpb.Reason_REASON_BUSY)}
	case c.busyLast && batch != nil:
		c.busyLast = false
		kept := len(batch.Writes) - 1
		batch.Writes = batch.Writes[:kept]
		c.onReply[r.Id] = func(reply *kvpb.Response) bool {
			busy := &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Error{Error: kvpb.Detail(kvpb.Reason_REASON_BUSY, "injected")}}
			if got := reply.GetBatchWrite(); got != nil {
				got.Answers = append(got.Answers[:kept], busy)
			}
			return true
		}
	}
	return nil
}

// editReplies reports whether the call pauses after this message.
func (c *proxiedCall) editReplies(m proto.Message) (pause bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var changes []*kvpb.WatchResponse
	switch m := m.(type) {
	case *kvpb.Responses:
		replies := m.Responses
		m.Responses = nil
		for _, reply := range replies {
			c.skewErrors(reply)
			if edit := c.onReply[reply.Id]; edit == nil || edit(reply) {
				m.Responses = append(m.Responses, reply)
			}
		}
		return false
	case *kvpb.ScanResponse:
	case *kvpb.WatchResponse:
		changes = append(changes, m)
	case *kvpb.WatchesResponse:
		for _, message := range m.Messages {
			changes = append(changes, message.Response)
		}
	default:
		return false
	}
	for _, response := range changes {
		if c.dropTokens && response != nil {
			response.ResumeToken = nil
		}
	}
	c.streaming = c.front
	return c.pauseStreams
}

func (c *proxiedCall) skewErrors(reply *kvpb.Response) {
	details := []*kvpb.ErrorDetail{reply.GetError()}
	for _, answer := range reply.GetBatchWrite().GetAnswers() {
		details = append(details, answer.GetError())
	}
	for _, d := range details {
		if d.GetNowMs() != 0 {
			d.NowMs += uint64(c.skewMs)
		}
	}
}

type frontState int

const (
	serving frontState = iota
	silent
	dead
)

// front is the listener of one proxy.
type front struct {
	net.Listener
	stopping bool // guarded by faultyRouters.mu

	mu    sync.Mutex
	state frontState
	conns []net.Conn
}

// setState breaks all connections, unless the front falls silent.
func (f *front) setState(state frontState) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.state = state
	if state == silent {
		return
	}
	for _, conn := range f.conns {
		conn.Close()
	}
	f.conns = nil
}

func (f *front) Accept() (net.Conn, error) {
	conn, err := f.Listener.Accept()
	if err != nil {
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.conns = append(f.conns, conn)
	if f.state == dead {
		conn.Close()
	}
	return frontConn{conn, f}, nil
}

// frontConn drops what it should write while its front is silent.
type frontConn struct {
	net.Conn
	front *front
}

func (c frontConn) Write(data []byte) (int, error) {
	c.front.mu.Lock()
	isSilent := c.front.state == silent
	c.front.mu.Unlock()
	if isSilent {
		return len(data), nil
	}
	return c.Conn.Write(data)
}
