package etcd

import (
	"context"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
)

// trackedCall reports one call, or one request of a stream, to miructl top and the tenant's metrics. The dispatcher leaves that
// to the port, because its own requests name records, and a call makes several.
type trackedCall struct {
	config  *Config
	tenants *tenantMeters
	caller  *guard.Caller
	method  string
	request any
	began   time.Time
	// streamed is set for a call with many responses, and streamedBytes is their size.
	streamed      bool
	streamedBytes int
	slow          load.SlowPart
	tally         work.Tally
}

// track returns the context for the work of a call, which must finish with [trackedCall.end].
func (s *Server) track(ctx context.Context, method string, request any) (context.Context, *trackedCall) {
	t := &trackedCall{config: &s.config, tenants: s.tenants, caller: guard.From(ctx), method: method, request: request, began: time.Now()}
	return work.WithTally(load.WithSlowPart(ctx, &t.slow), &t.tally), t
}

// tracked wraps the handler of a method. One with many requests tracks each of them itself.
func (s *Server) tracked(method string, h handler) handler {
	switch unary, stream := h.unary, h.stream; {
	case unary != nil:
		h.unary = func(ctx context.Context, receive func(any) error) (any, error) {
			ctx, t := s.track(ctx, method, nil)
			response, err := unary(ctx, func(request any) error { return t.received(request, receive(request)) })
			t.end(response, err)
			return response, err
		}
	case !h.manyRequests:
		h.stream = func(wire grpc.ServerStream) error {
			ctx, t := s.track(wire.Context(), method, nil)
			t.streamed = true
			err := stream(trackedStream{streamWith{wire, ctx}, t})
			t.end(nil, err)
			return err
		}
	}
	return h
}

func (t *trackedCall) received(request any, err error) error {
	if err == nil {
		t.request, t.began = request, time.Now()
	}
	return err
}

type trackedStream struct {
	streamWith

	call *trackedCall
}

func (s trackedStream) RecvMsg(m any) error { return s.call.received(m, s.streamWith.RecvMsg(m)) }

func (s trackedStream) SendMsg(m any) error {
	s.call.streamedBytes += sizeOf(m)
	return s.streamWith.SendMsg(m)
}

func sizeOf(message any) int {
	if m, ok := message.(proto.Message); ok {
		return proto.Size(m)
	}
	return 0
}

func (t *trackedCall) end(response any, err error) {
	if _, known := t.caller.LoggedIn(); !known {
		return
	}
	code := statusOf(err).Code()
	t.tenants.count(t.caller, t.began, t.waitsForClients(), code)
	if t.request == nil {
		return
	}
	if err != nil {
		response = nil
	}
	key, uses := countUses(t.request, response)
	if pick, ok := t.config.Recorder.Pick(uses, t.tally.Extra()); ok {
		q := load.Request{Uses: appendUses(nil, t.request, response, true)}
		q.Uses[0].Bytes += t.streamedBytes
		q.Refused = code != codes.OK && code != codes.Unavailable && code != codes.DeadlineExceeded
		if !q.Refused {
			q.Shard = t.shard()
		}
		t.config.Recorder.Add(pick, t.caller, q)
	}
	t.reportIfSlow(key, code)
}

// sample counts a response with events for the watched key or prefix.
func (d *delivery) sample() {
	s, keys := d.watch.stream, d.watch.keys
	s.server.config.Recorder.AddDelivery(s.caller, guard.Span{Start: []byte(keys.key), End: []byte(keys.end)}, !keys.isRange, len(d.events), d.bytes)
}

func (t *trackedCall) waitsForClients() bool {
	return t.streamed || t.method == "Lock" || t.method == "Campaign"
}

func (t *trackedCall) shard() ident.ShardID {
	namespace, _ := t.caller.Namespace()
	return t.config.Cluster.Route(keyspace.EtcdPrefix(namespace.Name)).Shard
}

// reportIfSlow counts the call's time as spent in the router, apart from the last attempt of a slow request to a store. A
// call that waits for clients has only the time of such a request.
func (t *trackedCall) reportIfSlow(key []byte, code codes.Code) {
	took, s := time.Since(t.began), t.slow.Load()
	if t.waitsForClients() {
		took = time.Duration(s.GetTookUs()) * time.Microsecond
	}
	if t.config.SlowRequest <= 0 || took < t.config.SlowRequest {
		return
	}
	if s == nil {
		s = &loadpb.SlowRequest{Shard: uint64(t.shard()), Outcome: "ok"}
	}
	if code == codes.OK || s.Outcome == "ok" {
		s.Outcome = strings.ToLower(code.String())
	}
	s.Call, s.TookUs = t.method, max(s.TookUs, took.Microseconds())
	s.RouterUs = s.TookUs - s.WireUs - s.StoreUs
	t.config.Recorder.AddSlow(t.caller, key, s)
}

// countUses returns the first key and the number of a request's uses. Only a Txn needs memory for that.
func countUses(request, response any) (first []byte, n int) {
	if _, isTxn := request.(*pb.TxnRequest); !isTxn {
		return useOf(request).Key, 1
	}
	uses := appendUses(make([]load.Use, 0, 4), request, response, false)
	return uses[0].Key, len(uses)
}

// appendUses adds what a request reads and writes, and at least one element. Only a sampled call needs the sizes.
func appendUses(uses []load.Use, request, response any, sized bool) []load.Use {
	if txn, ok := request.(*pb.TxnRequest); ok {
		result, _ := response.(*pb.TxnResponse)
		if all := appendTxnUses(uses, txn, result, sized); len(all) > len(uses) {
			return all
		}
	}
	use := useOf(request)
	if sized {
		use.Bytes = sizeOf(request) + sizeOf(response)
	}
	return append(uses, use)
}

func useOf(request any) load.Use {
	read, write := load.Use{Reads: 1}, load.Use{Writes: 1}
	switch r := request.(type) {
	case *pb.DeleteRangeRequest:
		return ofKeys(write, r.GetKey(), r.GetRangeEnd())
	case interface {
		GetKey() []byte
		GetRangeEnd() []byte
	}: // Range, Compare and Watch
		return ofKeys(read, r.GetKey(), r.GetRangeEnd())
	case *v3electionpb.LeaderRequest:
		return ofKeys(read, r.Name, nil)
	case interface{ GetKey() []byte }: // Put and Unlock
		return ofKeys(write, r.GetKey(), nil)
	case *v3lockpb.LockRequest:
		return ofKeys(write, r.Name, nil)
	case *v3electionpb.CampaignRequest:
		return ofKeys(write, r.Name, nil)
	case interface {
		GetLeader() *v3electionpb.LeaderKey
	}: // Proclaim and Resign
		return ofKeys(write, r.GetLeader().GetName(), nil)
	case *pb.CompactionRequest, *pb.LeaseGrantRequest, *pb.LeaseRevokeRequest, *pb.LeaseKeepAliveRequest:
		return write
	}
	return read
}

// ofKeys reads etcd's notation of a key or range.
func ofKeys(use load.Use, key, end []byte) load.Use {
	switch string(end) {
	case "":
		use.Key = key
		return use
	case "\x00":
		return use.OfRange(key, nil)
	}
	return use.OfRange(key, end)
}

// appendTxnUses adds the comparisons and the branch that has run. Without a result it assumes the first branch.
func appendTxnUses(uses []load.Use, txn *pb.TxnRequest, result *pb.TxnResponse, sized bool) []load.Use {
	for _, c := range txn.GetCompare() {
		uses = appendUses(uses, c, nil, sized)
	}
	ops, results := txn.GetSuccess(), result.GetResponses()
	if result != nil && !result.Succeeded {
		ops = txn.GetFailure()
	}
	for i, op := range ops {
		var got *pb.ResponseOp
		if i < len(results) {
			got = results[i]
		}
		switch op := op.GetRequest().(type) {
		case *pb.RequestOp_RequestRange:
			uses = appendUses(uses, op.RequestRange, got, sized)
		case *pb.RequestOp_RequestPut:
			uses = appendUses(uses, op.RequestPut, got, sized)
		case *pb.RequestOp_RequestDeleteRange:
			uses = appendUses(uses, op.RequestDeleteRange, got, sized)
		case *pb.RequestOp_RequestTxn:
			uses = appendTxnUses(uses, op.RequestTxn, got.GetResponseTxn(), sized)
		}
	}
	return uses
}

// Watches returns the number of watches that the etcd in a namespace has on this router.
func (l *Listener) Watches(namespace string, id uint64) int {
	hub := l.server.watches
	hub.mu.Lock()
	f := hub.followers[spaceID{namespace, id}]
	hub.mu.Unlock()
	if f == nil {
		return 0
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.index.size
}
