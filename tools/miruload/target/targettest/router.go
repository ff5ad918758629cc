// Package targettest provides a fake Miruvor router for the tests of miruload.
package targettest

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// Router is a fake router that keeps its keys in memory.
type Router struct {
	kvpb.UnimplementedKVServer
	Addr string

	mu     sync.Mutex
	rows   map[string][]byte
	refuse kvpb.Reason // if set, every put is refused with this reason
}

// latency delays each answer. Without it, virtual time would not advance during a load.
const latency = 250 * time.Microsecond

// NewRouter starts a fake router, which serves until the test ends.
func NewRouter(t testing.TB) *Router {
	t.Helper()
	listener, err := nettest.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &Router{rows: map[string][]byte{}, Addr: listener.Addr().String()}
	server := grpc.NewServer(grpc.UnaryInterceptor(func(ctx context.Context, q any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		<-time.After(latency)
		return handle(ctx, q)
	}))
	kvpb.RegisterKVServer(server, r)
	healthpb.RegisterHealthServer(server, health.NewServer())
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	return r
}

// Refuse makes the router refuse every later put with the given reason.
func (r *Router) Refuse(reason kvpb.Reason) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refuse = reason
}

// Keys returns the number of keys that the router holds.
func (r *Router) Keys() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.rows)
}

// Get reads a key.
func (r *Router) Get(_ context.Context, q *kvpb.GetRequest) (*kvpb.GetResponse, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	value, found := r.rows[string(q.Key)]
	return &kvpb.GetResponse{Found: found, Value: value}, nil
}

// Put writes a key. After a call of Router.Refuse, it returns an error instead.
func (r *Router) Put(_ context.Context, q *kvpb.PutRequest) (*kvpb.PutResponse, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.refuse != 0 {
		return nil, kvpb.Errorf(r.refuse, "as the test wants it")
	}
	if len(q.Key) > command.MaxKey {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_TOO_LARGE, "the key has %d bytes", len(q.Key))
	}
	r.rows[string(q.Key)] = bytes.Clone(q.Value)
	return &kvpb.PutResponse{Applied: true}, nil
}

// BatchWrite deletes keys. The fake knows no other writes in a batch.
func (r *Router) BatchWrite(_ context.Context, q *kvpb.BatchWriteRequest) (*kvpb.BatchWriteResponse, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	done := &kvpb.BatchWriteResponse{Applied: true}
	for _, w := range q.Writes {
		delete(r.rows, string(w.GetDelete().GetKey()))
		done.Answers = append(done.Answers, &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Delete{Delete: &kvpb.DeleteResponse{Applied: true}}})
	}
	return done, nil
}

// Scan sends up to q.Limit keys in a single response, in order. It pretends that every range holds a collection.
func (r *Router) Scan(q *kvpb.ScanRequest, to grpc.ServerStreamingServer[kvpb.ScanResponse]) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !q.WithTypes && !q.KeysOnly {
		return kvpb.Error(write.WrongType())
	}
	page := &kvpb.ScanResponse{}
	for _, key := range slices.Sorted(maps.Keys(r.rows)) {
		if key >= string(q.Start) && (len(q.End) == 0 || key < string(q.End)) && strings.HasPrefix(key, string(q.Prefix)) && len(page.Records) < int(q.Limit) {
			page.Records = append(page.Records, &kvpb.Record{Key: []byte(key), Value: r.rows[key]})
		}
	}
	return to.Send(page)
}

// Stream receives batches of requests, and answers each with one batch of responses.
func (r *Router) Stream(wire grpc.BidiStreamingServer[kvpb.Requests, kvpb.Responses]) error {
	for {
		calls, err := wire.Recv()
		if err != nil {
			return err
		}
		<-time.After(latency)
		answers := &kvpb.Responses{}
		for _, c := range calls.Requests {
			answers.Responses = append(answers.Responses, r.answer(wire.Context(), c))
		}
		if err := wire.Send(answers); err != nil {
			return err
		}
	}
}

func (r *Router) answer(ctx context.Context, c *kvpb.Request) *kvpb.Response {
	if get := c.GetGet(); get != nil {
		got, _ := r.Get(ctx, get)
		return &kvpb.Response{Id: c.Id, Answer: &kvpb.Response_Get{Get: got}}
	}
	if batch := c.GetBatchWrite(); batch != nil {
		done, _ := r.BatchWrite(ctx, batch)
		return &kvpb.Response{Id: c.Id, Answer: &kvpb.Response_BatchWrite{BatchWrite: done}}
	}
	put, err := r.Put(ctx, c.GetPut())
	if err != nil {
		return &kvpb.Response{Id: c.Id, Answer: &kvpb.Response_Error{Error: kvpb.DetailOf(err)}}
	}
	return &kvpb.Response{Id: c.Id, Answer: &kvpb.Response_Put{Put: put}}
}
