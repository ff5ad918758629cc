package untrusted

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// transport is gRPC's internal stream, which the context of a call holds. gRPC's public API returns only whole
// messages, so these methods are the only way to see a message begin. gRPC does not promise to keep these methods. If
// one of them changes, every call fails, and so does every test of a router.
type transport interface {
	grpc.ServerTransportStream
	HeaderWireLength() int
	RecvCompress() string
	ReadMessageHeader(header []byte) error
	Read(n int) (mem.BufferSlice, error)
	WriteStatus(*status.Status) error // ends the call, and interrupts a blocked Read
}

// call holds the budget charges and the deadline of one gRPC call. It is owned by the goroutine that receives the
// call's messages. On a stream, that goroutine can still run after the handler has returned and the close method has
// been called.
type call struct {
	gate         *Gate
	receiveUnary func(any) error // a method value that is created only once
	ctx          context.Context
	stream       transport
	trust        Trust
	lasting      bool // true for a streaming call, in either direction
	manyMessages bool // the client may send many messages

	header   [5]byte
	message  mem.Buffer // nil between messages
	rest     []byte     // the part of the current message that is not decoded yet
	overhead int        // bytes charged for decoding the current message
	received int        // the total bytes of the messages received

	timer   *time.Timer
	expired bool        // the timer has fired, and its goroutine may still use this struct
	idle    atomic.Bool // true while the timer measures the wait between two messages

	mu            sync.Mutex
	closed        bool
	own, messages charge
}

// charge is what a call holds of one budget.
type charge struct {
	budget *budget.Budget
	bytes  int
}

func (c *charge) release() {
	c.budget.Release(c.bytes)
	c.bytes = 0
}

func newCall(g *Gate) *call {
	c := &call{gate: g}
	c.receiveUnary = func(request any) error {
		defer c.releaseMessage() // from here on, the server's own admission control applies
		return c.receive(request)
	}
	c.timer = time.AfterFunc(time.Hour, c.expire)
	c.timer.Stop()
	return c
}

// open decides from a call's headers whether to admit the call.
func (c *call) open(ctx context.Context, trust Trust) error {
	stream, ok := grpc.ServerTransportStreamFromContext(ctx).(transport)
	if !ok {
		return status.Error(codes.Internal, "the server was built with an unsupported version of gRPC: use the one in go.mod")
	}
	c.ctx, c.stream = ctx, stream
	c.closed = false
	if admit := c.gate.config.AdmitUnknown; trust == Unknown && admit != nil {
		if err := admit(ctx, stream.Method()); err != nil {
			return err
		}
	}
	return c.chargeAs(trust)
}

// chargeAs moves the call's charges to the budgets for callers with the given trust. It may be used only between two
// messages.
func (c *call) chargeAs(trust Trust) error {
	if admit := c.gate.config.AdmitUser; trust == User && admit != nil {
		if err := admit(c.ctx, c.stream.Method()); err != nil {
			return err
		}
	}
	c.trust, c.received = trust, 0
	to := c.gate.budgetsOf(trust)
	c.mu.Lock()
	c.own.release()
	c.own.budget, c.messages.budget = &to.calls, &to.messages
	c.mu.Unlock()
	const headerGrowth = 2 // headers grow when their Huffman coding is undone
	if !c.acquire(&c.own, max(CallBytes, headerGrowth*c.stream.HeaderWireLength()), c.lasting) {
		return c.busy("too many gRPC calls are open")
	}
	return nil
}

func (c *call) acquire(to *charge, n int, sparing bool) bool {
	if n == 0 {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	ok := !c.closed && (sparing && to.budget.TryAcquireSparing(n) || !sparing && to.budget.TryAcquire(n))
	if ok {
		to.bytes += n
	}
	return ok
}

func (c *call) releaseMessage() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.messages.release()
}

func (c *call) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.own.release()
	c.messages.release()
}

// recycle closes a unary call. It returns the struct to the Gate's pool, unless the call's timer has fired.
func (c *call) recycle() {
	c.close()
	if !c.expired {
		c.ctx, c.stream = nil, nil
		c.gate.unaryCalls.Put(c)
	}
}

func (c *call) startTimer() { c.timer.Reset(c.gate.config.Timeout) }

func (c *call) stopTimer() {
	if !c.timer.Stop() {
		c.expired = true
	}
}

// expire handles the call's timeout. It runs on the timer's goroutine.
func (c *call) expire() {
	timeout := c.gate.config.Timeout
	switch {
	case !c.idle.Load():
		c.abort(c.refusal(kvpb.Detail(kvpb.Reason_REASON_DEADLINE, "the rest of the request did not come within %v: send it again", timeout)))
	case c.gate.config.Trust(c.ctx) == Unknown: // a router that is starting cannot identify callers yet
		c.abort(status.Errorf(codes.Unauthenticated, "a stream without valid credentials was idle for %v: authenticate", timeout))
	}
}

func (c *call) abort(err error) {
	_ = c.stream.WriteStatus(status.Convert(err)) // fails only if the call has ended
}

func (c *call) busy(cause string) error {
	if report := c.gate.config.OnBusy; report != nil {
		report()
	}
	remedy := "send less at once, or give the server more --memory"
	if c.trust == Unknown {
		remedy = "send less at once, and check your credentials"
	}
	d := kvpb.Detail(kvpb.Reason_REASON_BUSY, "%s: %s", cause, remedy)
	d.RetryAfterMs = 1000
	return c.refusal(d)
}

// refusal returns the error for a refused call. It omits the ErrorDetail if the client may send many messages. A
// detail promises that the call had no effect, but earlier messages may have taken effect.
func (c *call) refusal(d *kvpb.ErrorDetail) error {
	err := kvpb.Error(d)
	if c.manyMessages {
		return status.Error(status.Code(err), d.Message)
	}
	return err
}
