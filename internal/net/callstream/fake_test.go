package callstream_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// fakeServer is the other side, played by the test. The methods that take a *testing.T need virtual time.
type fakeServer struct {
	wires chan *wire
	seen  sync.Map // keys that arrived

	mu      sync.Mutex
	refusal error
}

func newFar() *fakeServer { return &fakeServer{wires: make(chan *wire, 64)} }

func (f *fakeServer) refuse(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.refusal = err
}

func (f *fakeServer) open(ctx context.Context) (callstream.Wire, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.refusal != nil {
		return nil, f.refusal
	}
	w := &wire{far: f, ctx: ctx, out: make(chan []*kvpb.Request), in: make(chan *kvpb.Responses, 64), broken: make(chan struct{})}
	f.wires <- w
	return w, nil
}

func (f *fakeServer) acceptNow() *wire { return <-f.wires }

func (f *fakeServer) accept(t *testing.T) *wire {
	t.Helper()
	select {
	case w := <-f.wires:
		return w
	case <-time.After(5 * time.Second):
		t.Fatal("no connection arrived")
		return nil
	}
}

// wire takes a message only when the test asks for one.
type wire struct {
	far     *fakeServer
	ctx     context.Context
	out     chan []*kvpb.Request
	in      chan *kvpb.Responses
	writing atomic.Int32

	broken chan struct{}
	err    error
}

func (w *wire) Send(m *kvpb.Requests) error {
	w.writing.Add(1)
	defer w.writing.Add(-1)
	// Copied, as marshalling would: the sender uses the message again.
	var copied []*kvpb.Request
	for _, r := range m.Requests {
		copied = append(copied, &kvpb.Request{Id: r.Id, TimeoutMs: r.TimeoutMs, Call: r.Call})
	}
	select {
	case w.out <- copied:
		return nil
	case <-w.broken:
		return w.err
	case <-w.ctx.Done():
		return w.ctx.Err()
	}
}

func (w *wire) Recv() (*kvpb.Responses, error) {
	select {
	case m := <-w.in:
		return m, nil
	case <-w.broken:
		return nil, w.err
	case <-w.ctx.Done():
		return nil, w.ctx.Err()
	}
}

func (w *wire) snap(err error) {
	w.err = err
	close(w.broken)
}

// awaitWriter returns once the writer is blocked in Send.
func (w *wire) awaitWriter(t *testing.T) {
	t.Helper()
	synctest.Wait() // The writer may not have returned from its previous Send yet.
	if w.writing.Load() != 1 {
		t.Fatal("the writer is not blocked")
	}
}

func (w *wire) receive(t *testing.T, n int) []*kvpb.Request {
	t.Helper()
	var got []*kvpb.Request
	for len(got) < n {
		select {
		case m := <-w.out:
			got = append(got, w.note(m)...)
		case <-time.After(5 * time.Second):
			t.Fatalf("%d of %d calls arrived", len(got), n)
		}
	}
	return got
}

func (w *wire) poll() []*kvpb.Request {
	select {
	case m := <-w.out:
		return w.note(m)
	default:
		return nil
	}
}

func (w *wire) note(m []*kvpb.Request) []*kvpb.Request {
	for _, r := range m {
		w.far.seen.Store(string(r.GetGet().Key), true)
	}
	return m
}

// answer echoes the key of each request.
func (w *wire) answer(requests ...*kvpb.Request) {
	m := &kvpb.Responses{}
	for _, r := range requests {
		m.Responses = append(m.Responses, &kvpb.Response{
			Id: r.Id, Answer: &kvpb.Response_Get{Get: &kvpb.GetResponse{Found: true, Value: r.GetGet().Key}},
		})
	}
	w.in <- m
}

func (w *wire) say(r *kvpb.Response) { w.in <- &kvpb.Responses{Responses: []*kvpb.Response{r}} }

// watched is a call and its owner.
type watched struct {
	callstream.Call
	times atomic.Int32
	done  chan struct{}
}

func newCall(key string, left time.Duration) *watched {
	w := &watched{done: make(chan struct{})}
	w.Owner = w
	w.Deadline = time.Now().Add(left)
	w.Request.Call = &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte(key)}}
	return w
}

func (w *watched) key() string { return string(w.Request.GetGet().Key) }

func (w *watched) Settled(*callstream.Call) {
	if w.times.Add(1) == 1 {
		close(w.done)
	}
}

func (w *watched) wait(t *testing.T) {
	t.Helper()
	select {
	case <-w.done:
	case <-time.After(5 * time.Second):
		t.Fatalf("call %s was not settled", w.key())
	}
}

func start(t *testing.T, c callstream.Config) *callstream.Stream {
	t.Helper()
	s, err := callstream.New(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

func send(t *testing.T, s *callstream.Stream, key string) *watched {
	t.Helper()
	return sendFor(t, s, key, time.Minute)
}

func sendFor(t *testing.T, s *callstream.Stream, key string, left time.Duration) *watched {
	t.Helper()
	c := newCall(key, left)
	if err := s.Send(&c.Call); err != nil {
		t.Fatal(err)
	}
	return c
}
