package target

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/zeebo/xxh3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/net/dial"
)

// oxia is a KV that implements Oxia's gRPC protocol by hand, so that the build does not depend on Oxia's Go modules.
// Like Oxia's Go client, it has one connection per server. For each shard, at most one batch of puts and one batch of
// gets are in flight.
type oxia struct {
	seed   string // seed is the address of the server from which the client learns the leader of each shard.
	shards []oxiaShard
	cancel context.CancelFunc
	lanes  sync.WaitGroup

	mu    sync.Mutex
	conns map[string]*grpc.ClientConn
}

type oxiaShard struct {
	oxiaAssignment
	puts, gets chan *oxiaCall
}

// oxiaCall is one put or get that is queued for a shard. The goroutine that sends the shard's batches owns the fields
// until it closes the channel "done".
type oxiaCall struct {
	request, response message
	err               error
	done              chan struct{}
}

// These batching limits are the defaults of Oxia's asynchronous client. Oxia's synchronous client does not batch.
const (
	oxiaLinger     = 5 * time.Millisecond
	oxiaBatchCalls = 1000
	oxiaBatchBytes = 128 << 10
)

func oxiaOpener(linger time.Duration) opener {
	return func(ctx context.Context, options Options) (KV, error) {
		life, cancel := context.WithCancel(context.WithoutCancel(ctx))
		o := &oxia{seed: options.Endpoints[0], cancel: cancel, conns: map[string]*grpc.ClientConn{}}
		all, err := o.assignments(ctx)
		if err != nil {
			return nil, errors.Join(err, o.Close())
		}
		for _, a := range all {
			s := oxiaShard{a, make(chan *oxiaCall, oxiaBatchCalls), make(chan *oxiaCall, oxiaBatchCalls)}
			o.shards = append(o.shards, s)
			puts, gets := &oxiaLane{client: o, shard: a}, &oxiaLane{client: o, shard: a}
			o.lanes.Go(func() { puts.run(life, s.puts, linger, puts.write) })
			o.lanes.Go(func() { gets.run(life, s.gets, linger, gets.read) })
		}
		return o, nil
	}
}

func (o *oxia) Get(ctx context.Context, key []byte) ([]byte, bool, error) {
	response, err := callOxia(ctx, o.shardOf(key).gets, message{}.withBytes(oxiaKey, key).withNumber(oxiaIncludeValue, 1))
	return response.bytes(oxiaFoundValue), err == nil && response.number(oxiaStatus) == 0, err
}

func (o *oxia) Put(ctx context.Context, key, value []byte) error {
	response, err := callOxia(ctx, o.shardOf(key).puts, message{}.withBytes(oxiaKey, key).withBytes(oxiaValue, value))
	if code := response.number(oxiaStatus); code != 0 {
		return fmt.Errorf("the put has status %d", code)
	}
	return err
}

func (o *oxia) shardOf(key []byte) *oxiaShard {
	hash, i := uint32(xxh3.Hash(key)), 0
	for i < len(o.shards)-1 && o.shards[i].lastHash < hash {
		i++
	}
	return &o.shards[i]
}

func callOxia(ctx context.Context, queue chan<- *oxiaCall, request message) (message, error) {
	call := &oxiaCall{request: request, done: make(chan struct{})}
	select {
	case queue <- call:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	select {
	case <-call.done:
		return call.response, call.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (o *oxia) Scan(context.Context, []byte, int) (records int, err error) {
	return 0, errors.New("miruload cannot scan Oxia: choose a mix without scans")
}

func (o *oxia) Explain(err error) Failure {
	return Failure{Reason: "unknown: " + status.Convert(err).Message()}
}

func (o *oxia) conn(addr string) (*grpc.ClientConn, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.conns[addr] == nil {
		conn, err := dial.GRPC(addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return nil, err
		}
		o.conns[addr] = conn
	}
	return o.conns[addr], nil
}

func (o *oxia) Close() (err error) {
	o.cancel()
	o.lanes.Wait()
	for _, conn := range o.conns {
		err = errors.Join(err, conn.Close())
	}
	return err
}
