package etcd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/budget"
)

// exchange is one JSON request and its response. For a streaming method it is the grpc.ServerStream: the body has the
// requests one after another, and each response is a line {"result": ...}.
//
// A handler's goroutines may outlive it, but must then not touch the response. So sending holds a lock, and fails once
// the exchange is closed.
type exchange struct {
	gateway *gateway
	ctx     context.Context
	end     context.CancelFunc
	pace    *pace

	// These belong to the receiver.
	requests  *json.Decoder
	heldBytes int

	mu      sync.Mutex
	w       http.ResponseWriter
	control *http.ResponseController
	begun   bool // the status has been sent
	closed  bool
	// watches counts those that were requested and not canceled. The response ends with the last one, because the client
	// cannot ask for another, and Patroni 3.0 would wait for ever.
	watches              int
	allReceived, allDone bool
	// compacted has the watches that have ended as compacted. The answer to their cancellation does not count again.
	compacted map[int64]bool
}

// readBody reads the whole body. Its memory is charged as it arrives, together with that of the decoded messages.
func (x *exchange) readBody(r *http.Request, limit int) error {
	if r.ContentLength > int64(limit) {
		return rpctypes.ErrGRPCRequestTooLarge
	}
	var body bytes.Buffer
	objects := 0
	for more := r.Body != http.NoBody; more; {
		_ = x.control.SetReadDeadline(time.Now().Add(partTimeout)) // fails only if the connection is closed
		x.extendDeadline()
		n, err := io.CopyN(&body, r.Body, int64(min(partBytes, limit+1)))
		if err != nil && !errors.Is(err, io.EOF) {
			return status.Errorf(codes.InvalidArgument, "miruvor: the request did not arrive whole: %v", err)
		}
		if body.Len() > limit {
			return rpctypes.ErrGRPCRequestTooLarge
		}
		// The body is held as it came, by the decoder, and decoded. A list can also have millions of empty objects.
		objects += bytes.Count(body.Bytes()[body.Len()-int(n):], []byte("{"))
		if objects > 1+2*MostTxnOps && strings.HasSuffix(r.URL.Path, "/kv/txn") { // An operation has two.
			return rpctypes.ErrGRPCTooManyOps
		}
		size := 4*body.Len() + objectBytes*objects
		if size > x.gateway.bodies.LargestShare() {
			return rpctypes.ErrGRPCRequestTooLarge
		}
		if !x.gateway.bodies.TryAcquireFor(&x.pace.shares.bodies, budget.Cost(size)-x.heldBytes) {
			return rpctypes.ErrGRPCRequestTooManyRequests
		}
		x.heldBytes, more = budget.Cost(size), err == nil
	}
	// From here on net/http reads only to notice that the client has left, and a deadline would cancel the call.
	_ = x.control.SetReadDeadline(time.Time{})
	x.liftDeadline()
	x.requests = json.NewDecoder(&body)
	return nil
}

// discardBody reads the rest of a refused request. Closing a connection with unread bytes resets it, and a client that is
// still sending would get that instead of the refusal. After "Expect: 100-continue" the client sends nothing.
func (x *exchange) discardBody(r *http.Request) {
	if r.Header.Get("Expect") == "" && x.control.SetReadDeadline(time.Now().Add(lingerTimeout)) == nil {
		_, _ = io.CopyN(io.Discard, r.Body, maxLingerBytes)
	}
}

// receiveOnly decodes the request of a unary call. An empty body is an empty request.
func (x *exchange) receiveOnly(request any) error {
	if err := x.decode(request); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

func (x *exchange) decode(request any) error {
	var text json.RawMessage
	err := x.requests.Decode(&text)
	if err == nil {
		err = protojson.UnmarshalOptions{DiscardUnknown: true, RecursionLimit: maxJSONDepth}.Unmarshal(text, request.(proto.Message))
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return status.Errorf(codes.InvalidArgument, "%.500v", err)
	}
	return err
}

// RecvMsg returns the next request. After the last one of a watch, it waits for the end of the response.
func (x *exchange) RecvMsg(request any) error {
	err := x.decode(request)
	watch, isWatch := request.(*pb.WatchRequest)
	if !isWatch {
		return err
	}
	x.mu.Lock()
	if watch.GetCreateRequest() != nil {
		x.watches++
	}
	x.allReceived = errors.Is(err, io.EOF)
	x.endAfterLastWatch()
	x.mu.Unlock()
	if errors.Is(err, io.EOF) {
		<-x.ctx.Done()
		return x.ctx.Err()
	}
	return err
}

func (x *exchange) SendMsg(response any) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.closed {
		return context.Canceled
	}
	if err := x.send(`{"result":`, response, "}\n", false); err != nil {
		return err
	}
	if watch, ok := response.(*pb.WatchResponse); ok && watch.Canceled {
		x.countCanceled(watch)
	}
	defer x.liftDeadline()
	return x.control.Flush()
}

func (x *exchange) countCanceled(r *pb.WatchResponse) {
	if x.compacted[r.WatchId] {
		delete(x.compacted, r.WatchId)
		return
	}
	if r.CompactRevision != 0 {
		if x.compacted == nil {
			x.compacted = map[int64]bool{}
		}
		x.compacted[r.WatchId] = true
	}
	x.watches--
	x.endAfterLastWatch()
}

func (x *exchange) endAfterLastWatch() {
	if x.allReceived && x.watches <= 0 && x.begun {
		x.allDone = true
		x.end()
	}
}

// respond sends the response of a unary call. It returns an error only if nothing was sent.
func (x *exchange) respond(response any, mayRefuse bool) error {
	if err := x.send("", response, "", mayRefuse); !x.begun {
		return err
	}
	return nil
}

// send writes a message in one piece, because some clients take each chunk of HTTP for a whole message.
func (x *exchange) send(before string, response any, after string, mayRefuse bool) error {
	// Base64 and the names of fields make the text about twice as large.
	cost, err := x.gateway.reserve(x.ctx, x.pace, 2*sizeOf(response), mayRefuse)
	if err != nil {
		return err
	}
	if cost > 0 {
		x.pace.hold(cost)
		defer x.pace.release(cost)
	}
	text, err := protojson.MarshalOptions{UseProtoNames: true}.MarshalAppend([]byte(before), response.(proto.Message))
	if err != nil {
		return err
	}
	x.begun = true
	_ = x.control.SetWriteDeadline(time.Now().Add(partTimeout + time.Duration(len(text)/partBytes)*time.Second))
	_, err = x.w.Write(append(text, after...))
	return err
}

func (x *exchange) extendDeadline() { _ = x.control.SetWriteDeadline(time.Now().Add(partTimeout)) }

// liftDeadline lets a call wait. In HTTP/2, the deadline of writes ends a stream even while nothing is being written.
func (x *exchange) liftDeadline() { _ = x.control.SetWriteDeadline(time.Time{}) }

// outcome closes a stream whose handler has returned, and returns the error that the client must get.
func (x *exchange) outcome(err error) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.closed = true
	if x.allDone || errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// finishStream sends the error of a stream, with the fields of both new and old gateways.
func (x *exchange) finishStream(err error) {
	x.extendDeadline()
	if err == nil {
		return
	}
	s := statusOf(err)
	if !x.begun {
		x.w.WriteHeader(httpStatus(s.Code()))
	}
	_ = json.NewEncoder(x.w).Encode(map[string]any{"error": map[string]any{
		"code": s.Code(), "message": s.Message(), "grpc_code": s.Code(), "http_code": httpStatus(s.Code()),
	}})
}

func (x *exchange) close() { x.gateway.bodies.ReleaseFor(&x.pace.shares.bodies, x.heldBytes) }

func (x *exchange) Context() context.Context   { return x.ctx }
func (*exchange) SetHeader(metadata.MD) error  { return nil }
func (*exchange) SendHeader(metadata.MD) error { return nil }
func (*exchange) SetTrailer(metadata.MD)       {}
