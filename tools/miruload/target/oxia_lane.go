package target

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// oxiaLane sends either the puts or the gets of one shard. Only one goroutine uses each oxiaLane.
type oxiaLane struct {
	client *oxia
	shard  oxiaAssignment
	// writes is the gRPC stream that carries the puts. It is nil before the first put, and after an error.
	writes grpc.ClientStream
}

func (l *oxiaLane) run(ctx context.Context, queue <-chan *oxiaCall, linger time.Duration, send func(context.Context, message) ([]message, error)) {
	for {
		calls := collect(ctx, queue, linger)
		if calls == nil {
			return
		}
		batch := message{}.withNumber(oxiaShardID, l.shard.id)
		for _, call := range calls {
			batch = batch.withBytes(oxiaRequests, call.request)
		}
		responses, err := send(ctx, batch)
		if err == nil && len(responses) != len(calls) {
			err = fmt.Errorf("a batch of %d got a response for %d", len(calls), len(responses))
		}
		for i, call := range calls {
			if call.err = err; err == nil {
				call.response = responses[i]
			}
			close(call.done)
		}
		if err != nil {
			l.findLeader(ctx)
		}
	}
}

// collect gathers queued calls to Oxia into one batch. It waits for a first call, and then adds more until "linger"
// has passed or the batch is full. It returns nil if ctx ends.
func collect(ctx context.Context, queue <-chan *oxiaCall, linger time.Duration) (calls []*oxiaCall) {
	var due <-chan time.Time
	for size := 0; size < oxiaBatchBytes && len(calls) < oxiaBatchCalls; {
		select {
		case call := <-queue:
			calls, size = append(calls, call), size+len(call.request)
			if linger == 0 {
				return calls
			}
			if due == nil {
				due = time.After(linger)
			}
		case <-due:
			return calls
		case <-ctx.Done():
			return nil
		}
	}
	return calls
}

func (l *oxiaLane) write(ctx context.Context, batch message) (responses []message, err error) {
	if l.writes == nil {
		ctx = metadata.AppendToOutgoingContext(ctx, "namespace", oxiaNamespace, "shard-id", strconv.FormatUint(l.shard.id, 10))
		if l.writes, err = l.client.stream(ctx, l.shard.leader, "WriteStream", true); err != nil {
			return nil, err
		}
	}
	response, err := exchange(l.writes, batch)
	if err != nil {
		l.writes = nil
	}
	return response.repeated(oxiaResponses), err
}

func (l *oxiaLane) read(ctx context.Context, batch message) (responses []message, err error) {
	stream, err := l.client.stream(ctx, l.shard.leader, "Read", false)
	if err != nil {
		return nil, err
	}
	part, err := exchange(stream, batch)
	for ; err == nil; part, err = receive(stream) {
		responses = append(responses, part.repeated(oxiaResponses)...)
	}
	if errors.Is(err, io.EOF) {
		return responses, nil
	}
	return nil, err
}

func (l *oxiaLane) findLeader(ctx context.Context) {
	// If the lookup fails, keep the old leader. The next batch will then fail, and cause another lookup.
	all, _ := l.client.assignments(ctx)
	for _, a := range all {
		if a.id == l.shard.id {
			l.shard = a
		}
	}
}
