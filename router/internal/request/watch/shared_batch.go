package watch

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/miruvor/miruvor/proto/kvpb"
)

const (
	// batchBytes is the size at which a stream's send buffer counts as full. It equals one frame of HTTP/2.
	batchBytes = 16 << 10
	// maxBatchBytes bounds what is sent as one message of gRPC, unless a single change is larger.
	maxBatchBytes = 1 << 20
	messagesField = 1
	// maxSenders is how many watches may add a message at once when the send buffer is emptied.
	maxSenders = 4
)

// batch is the send buffer that all watches of a stream share. A message is encoded as soon as it is added, because
// the watch reuses the message's struct.
//
// The buffer can exceed its size limit by maxSenders messages, because that many watches proceed when it is emptied.
type batch struct {
	mu     sync.Mutex
	chunks []chunk
	bytes  int
	// Watches wait on "room" while the send buffer is full. The channel is closed when the buffer is emptied, and is
	// nil while no watch waits.
	room chan struct{}
}

// chunk holds an encoded kvpb.WatchesResponse, and the number of bytes that are charged to Stream.Budget for that
// response.
type chunk struct {
	encoded *[]byte
	charged int
}

var buffers = sync.Pool{New: func() any { return new([]byte) }}

func recycle(encoded *[]byte) {
	if cap(*encoded) <= 2*maxMessageBytes {
		*encoded = (*encoded)[:0]
		buffers.Put(encoded)
	}
}

func (b *batch) add(m *kvpb.WatchMessage, charged int) {
	size := m.SizeVT()
	b.mu.Lock()
	defer b.mu.Unlock()
	if n := len(b.chunks); n == 0 || len(*b.chunks[n-1].encoded)+size > maxBatchBytes {
		b.chunks = append(b.chunks, chunk{encoded: buffers.Get().(*[]byte)})
	}
	last := &b.chunks[len(b.chunks)-1]
	to := protowire.AppendTag(*last.encoded, messagesField, protowire.BytesType)
	to = protowire.AppendVarint(to, uint64(size))
	to = slices.Grow(to, size)[:len(to)+size]
	_, _ = m.MarshalToSizedBufferVT(to) // generated code for these messages never fails
	*last.encoded = to
	last.charged += charged
	b.bytes += size
}

// take empties the send buffer and returns its messages. It wakes the watches that wait for room.
func (b *batch) take() []chunk {
	b.mu.Lock()
	defer b.mu.Unlock()
	chunks := b.chunks
	b.chunks, b.bytes = nil, 0
	if b.room != nil {
		close(b.room)
		b.room = nil
	}
	return chunks
}

func (b *batch) isFull() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.bytes >= batchBytes
}

func (b *batch) awaitRoom(ctx context.Context) error {
	b.mu.Lock()
	if b.bytes < batchBytes {
		b.mu.Unlock()
		return nil
	}
	if b.room == nil {
		b.room = make(chan struct{})
	}
	room := b.room
	b.mu.Unlock()
	select {
	case <-room:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
