package vtcodec

import (
	"context"

	"google.golang.org/grpc/mem"
)

const (
	// queuedOverhead is what gRPC allocates for each message in its queue.
	queuedOverhead = 256
	// markBytes is the memory of the messages from one mark of a [SendQueue] to the next.
	markBytes = 16 << 10
)

// SendQueue bounds the memory of the messages that gRPC has queued for one stream, and that are not [Charged], to about
// 32 KiB. gRPC's own bound counts encoded bytes, and so lets tiny messages take half a MiB.
//
// Following every message would cost more than sending it. So the queue marks one after each markBytes, and holds it
// back until gRPC has written the previous mark. The zero value is ready for the stream's one sender.
type SendQueue struct {
	bytes   int           // since the latest mark
	written chan struct{} // closed when gRPC has freed that mark
}

// Admit waits for room, and returns what to send in place of m. That must be sent exactly once, and ctx must end with
// the stream.
func (q *SendQueue) Admit(ctx context.Context, m Message) (any, error) {
	if q.bytes += queuedOverhead + 2*m.SizeVT(); q.bytes < markBytes { // A pooled buffer can be twice as large.
		return m, nil
	}
	if q.written != nil {
		select {
		case <-q.written:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	q.bytes, q.written = 0, make(chan struct{})
	return &mark{m, markPool{Buffers, q.written}}, nil
}

type mark struct {
	Message

	pool markPool
}

// markPool has no reference to the message, which gRPC's queue would keep alive.
type markPool struct {
	mem.BufferPool

	written chan struct{}
}

func (p markPool) Put(b *[]byte) {
	p.BufferPool.Put(b)
	close(p.written)
}

// marshalPooled encodes a message into a buffer that gRPC returns to the pool, however small the message is.
func marshalPooled(m Message, size int, pool mem.BufferPool) (mem.BufferSlice, error) {
	b := pool.Get(size)
	if err := fill(m, *b); err != nil {
		pool.Put(b)
		return nil, err
	}
	return mem.BufferSlice{mem.NewBuffer(b, pool)}, nil
}
