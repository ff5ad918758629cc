package callstream

import (
	"cmp"
	"context"
	"io"
	"slices"

	"github.com/miruvor/miruvor/internal/net/vtcodec"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// localWire is a Wire to a server in the same process. It has no goroutine of its own: the Stream's writer starts the
// calls, and the Stream's reader takes the answers. The server's workers therefore only queue their answers, as they
// do for a socket.
//
// Messages are copied in both directions. The server may still use a request after the call has timed out and
// returned to its owner. And the owner may modify a response that the server has cached.
type localWire struct {
	answers *Answers
	message kvpb.Responses // owned by Recv
}

// Connect returns a Wire to this server for a Stream in the same process. It takes the place of Serve. The Wire lives
// until ctx ends.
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
	copied := &kvpb.Responses{}
	err := copyMessage(&w.message, copied)
	a.server.Budget.Release(a.cost(taken))
	a.release(taken)
	tellAccounts(taken)
	clear(w.message.Responses)
	clear(taken)
	return copied, err
}

// nextMessage moves the first answers that are ready into m. The result is valid until the next call.
func (a *Answers) nextMessage(m *kvpb.Responses) []answer {
	a.mu.Lock()
	defer a.mu.Unlock()
	n := fill(m, a.ready)
	a.sender = append(a.sender[:0], a.ready[:n]...)
	a.ready = slices.Delete(a.ready, 0, n)
	if len(a.ready) > 0 {
		a.signal()
	}
	return a.sender
}

func copyMessage(from, to vtcodec.Message) error {
	buffer := vtcodec.Buffers.Get(from.SizeVT())
	defer vtcodec.Buffers.Put(buffer)
	if _, err := from.MarshalToSizedBufferVT(*buffer); err != nil {
		return err
	}
	return vtcodec.Read(*buffer, to)
}
