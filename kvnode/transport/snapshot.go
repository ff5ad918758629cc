package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/peerpb"
)

// Each snapshot has its own connection, so that it does not delay heartbeats. The sender introduces itself with a
// Hello message, and then sends the chunks without waiting for an answer.

// SnapshotStream is the sending end of a snapshot.
type SnapshotStream struct {
	ctx    context.Context
	cancel context.CancelFunc
	stream grpc.ClientStreamingClient[peerpb.SnapshotChunk, peerpb.SnapshotReceived]
	// received gets the receiver's response, which may arrive before all chunks are sent.
	received chan receipt
}

type receipt struct {
	received *peerpb.SnapshotReceived
	err      error
}

// OpenSnapshot begins to send a snapshot to a store: it introduces this store
// and sends the header. The stream ends with ctx.
func (t *Transport) OpenSnapshot(ctx context.Context, store ident.StoreID, header *peerpb.SnapshotHeader) (*SnapshotStream, error) {
	s := (*t.senders.Load())[store]
	if s == nil {
		return nil, fmt.Errorf("no address of store %v is known", store)
	}
	ctx, cancel := context.WithCancel(ctx)
	out := &SnapshotStream{ctx: ctx, cancel: cancel, received: make(chan receipt, 1)}
	var err error
	if out.stream, err = peerpb.NewPeersClient(s.caller()).Snapshot(ctx); err != nil {
		out.Close()
		return nil, fmt.Errorf("open a stream: %w", err)
	}
	go out.listen()
	header.Hello = t.config.hello(store)
	if err := out.Send(&peerpb.SnapshotChunk{Header: header}); err != nil && !errors.Is(err, io.EOF) {
		out.Close()
		return nil, fmt.Errorf("send the handshake: %w", err)
	}
	return out, nil
}

// listen waits for the response while chunks are sent, to detect an early refusal. It returns when the stream ends.
func (s *SnapshotStream) listen() {
	received := &peerpb.SnapshotReceived{}
	err := s.stream.RecvMsg(received)
	s.received <- receipt{received, err}
}

// Send sends a chunk. After io.EOF, Finish says why the stream ended.
func (s *SnapshotStream) Send(c *peerpb.SnapshotChunk) error {
	if s.stream.Send(c) != nil {
		return io.EOF
	}
	return nil
}

// Finish waits for the receiver's response.
func (s *SnapshotStream) Finish() (*peerpb.SnapshotReceived, error) {
	// If the stream was cancelled, return without calling CloseSend. Cancellation takes effect asynchronously, so the
	// receiver could otherwise see a normal end of the stream instead.
	if err := s.ctx.Err(); err != nil {
		return nil, err
	}
	_ = s.stream.CloseSend() // any failure also shows in the response below
	a := <-s.received
	if a.err != nil {
		return nil, ended(a.err)
	}
	return a.received, nil
}

// Close closes the connection.
func (s *SnapshotStream) Close() { s.cancel() }

// snapshotServerStream is the receiving end of a snapshot's stream.
type snapshotServerStream = grpc.ClientStreamingServer[peerpb.SnapshotChunk, peerpb.SnapshotReceived]

// Snapshot receives one snapshot from another store. A separate goroutine reads the stream, so that this function can
// return on a timeout or at shutdown. Returning also ends that goroutine.
func (r receiver) Snapshot(stream snapshotServerStream) error {
	t := r.transport
	var chunks atomic.Uint64 // the number of chunks received so far
	ended := make(chan error, 1)
	if !t.start(func() { ended <- t.receiveSnapshot(stream, &chunks) }) {
		return errStopping
	}
	look := time.NewTicker(snapshotIdleTimeout)
	defer look.Stop()
	for before := uint64(0); ; {
		select {
		case err := <-ended:
			return err
		case <-t.closing:
			return errStopping
		case <-look.C:
			now := chunks.Load()
			if now == before {
				return status.Errorf(codes.DeadlineExceeded, "no snapshot chunk arrived for %v", snapshotIdleTimeout)
			}
			before = now
		}
	}
}

// receiveSnapshot handles one stream, from the hello to the response.
func (t *Transport) receiveSnapshot(stream snapshotServerStream, chunks *atomic.Uint64) error {
	var pairs []byte // the buffer of every chunk
	next := func() (*peerpb.SnapshotChunk, error) {
		c := &peerpb.SnapshotChunk{Pairs: pairs[:0]}
		err := stream.RecvMsg(c)
		pairs = c.Pairs
		chunks.Add(1)
		return c, err
	}
	first, err := next()
	if err != nil {
		return err
	}
	header := first.GetHeader()
	if header.GetHello() == nil || len(first.GetPairs()) > 0 || first.GetEnd() != nil {
		return status.Error(codes.InvalidArgument, "a snapshot begins with a header and nothing else")
	}
	from := ident.StoreID(header.Hello.GetStore())
	known, err := t.admitHello(stream.Context(), header.Hello)
	if err == nil {
		err = t.lives.activate(from, known)
	}
	t.noteRefusal(from, err)
	if err != nil {
		return err
	}
	received, err := t.config.Host.Snapshot(stream.Context(), from, header, next)
	if err != nil {
		return err
	}
	return stream.SendAndClose(received)
}
