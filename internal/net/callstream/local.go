package callstream

import (
	"cmp"
	"context"
	"io"

	"github.com/miruvor/miruvor/internal/net/vtcodec"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// localWire replaces the RPC stream if the client and the server are in the same process. It has no goroutine of its
// own. Send starts the calls directly, and Recv takes the answers from the server's usual queue. Both run on the
// client's goroutines.
//
// Send copies each request, because the server may still use the request after the client has timed out. Recv copies
// each response, because the server may cache the response and the client may modify it.
type localWire struct {
	answers *Answers
	message kvpb.Responses // Recv collects responses here before it copies them for the client
}

// Connect returns a connection to this server for a client in the same process. Remote clients are handled by Serve
// instead. The connection lives until ctx ends.
func (s *Serving) Connect(ctx context.Context) Wire {
	answers := newAnswers(ctx, s)
	closed := func() {}
	if s.Opened != nil {
		closed = s.Opened(answers)
	}
	context.AfterFunc(ctx, func() {
		answers.close()
		closed()
	})
	return &localWire{answers: answers}
}

// Send starts the calls on the server. It blocks while the server has no room for them.
func (w *localWire) Send(m *kvpb.Requests) error {
	var copied kvpb.Requests
	if err := copyMessage(m, &copied); err != nil {
		return err
	}
	if a := w.answers; !a.server.startAll(a.ctx, copied.Requests, a) {
		return io.EOF
	}
	return nil
}

// Recv waits for answers.
func (w *localWire) Recv() (*kvpb.Responses, error) {
	a := w.answers
	var taken []answer
	for len(taken) == 0 {
		if open, err := a.await(); !open {
			return nil, cmp.Or(err, io.EOF)
		}
		taken = a.nextMessage(&w.message)
	}
	if a.queued() > 0 {
		a.signal()
	}
	copied := &kvpb.Responses{}
	err := copyMessage(&w.message, copied)
	a.server.Budget.Release(a.cost(taken))
	a.release(taken)
	tellAccounts(taken)
	clear(w.message.Responses)
	clear(taken)
	return copied, err
}

func copyMessage(from, to vtcodec.Message) error {
	buffer := vtcodec.Buffers.Get(from.SizeVT())
	defer vtcodec.Buffers.Put(buffer)
	if _, err := from.MarshalToSizedBufferVT(*buffer); err != nil {
		return err
	}
	return vtcodec.Read(*buffer, to)
}
