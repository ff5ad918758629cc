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

// transport lists methods of gRPC's internal stream type, which is found in the context of a call. They let this
// package learn a message's size before reading the message. gRPC's public API returns only whole messages.
//
// gRPC does not promise to keep these methods. If an upgrade changes one, every call fails, so any test of a router
// reveals the change.
type transport interface {
	grpc.ServerTransportStream
	HeaderWireLength() int
	RecvCompress() string
	ReadMessageHeader(header []byte) error
	Read(n int) (mem.BufferSlice, error)
	WriteStatus(*status.Status) error // ends the call, and interrupts a blocked Read
}

// call tracks the reserved memory and the deadline of one gRPC call. It is owned by the goroutine that receives the
// call's messages.
//
// On a stream, that goroutine can outlive the handler, and so can run concurrently with the close method. A mutex
// therefore guards the memory reservations.
type call struct {
	gate *Gate
	// receiveUnary reads the request of a unary call. The closure is stored here to avoid allocating a new one for
	// each call.
	receiveUnary func(any) error
	ctx          context.Context
	stream       transport
	trust        Trust
	lasting      bool // true for a streaming call, in either direction
	manyMessages bool // the client may send many messages

	header   [5]byte
	message  mem.Buffer // the received message that is being decoded; nil between messages
	rest     []byte     // the part of the current message that is not decoded yet
	overhead int        // the additional bytes of memory reserved for decoding the current message
	received int        // the total bytes of the messages received

	timer *time.Timer
	// expired says that the timer has fired. This struct must then not be reused, because the timer's goroutine may
	// still access it.
	expired bool
	// idle says what the timer is waiting for: the start of a stream's next message if true, or the rest of the
	// current message if false.
	idle atomic.Bool

	mu            sync.Mutex
	closed        bool
	own, messages charge
}

// charge records how many bytes a call has acquired from one memory budget.
type charge struct {
	budget *budget.Budget
	share  *budget.Share // nil unless the Gate has tenants
	bytes  int
}

func (c *charge) tryAcquire(n int, sparing bool) bool {
	switch {
	case c.share != nil:
		return c.budget.TryAcquireFor(c.share, n)
	case sparing:
		return c.budget.TryAcquireSparing(n)
	}
	return c.budget.TryAcquire(n)
}

// shrinkTo releases all but n bytes.
func (c *charge) shrinkTo(n int) {
	if c.share != nil {
		c.budget.ReleaseFor(c.share, c.bytes-n)
	} else {
		c.budget.Release(c.bytes - n)
	}
	c.bytes = n
}

func newCall(g *Gate) *call {
	c := &call{gate: g}
	c.receiveUnary = func(request any) error {
		c.overhead = 0
		err := c.receive(request)
		c.shrinkMessageTo(budget.Cost(c.overhead)) // The handler counts the request's bytes against its own limits.
		return err
	}
	c.timer = time.AfterFunc(time.Hour, c.expire)
	c.timer.Stop()
	return c
}

// open admits or refuses a new gRPC call before any of its messages is read. It reserves memory for an admitted call.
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

// chargeAs selects the memory budgets that the call counts against. Users and unidentified callers have separate
// budgets, so a stream switches budgets if its caller is identified later. Do not use chargeAs while a message is
// being received.
func (c *call) chargeAs(trust Trust) error {
	if admit := c.gate.config.AdmitUser; trust == User && admit != nil {
		if err := admit(c.ctx, c.stream.Method()); err != nil {
			return err
		}
	}
	c.selectBudgets(trust)
	// headerGrowth is the factor by which compressed HTTP/2 headers are assumed to grow when they are decoded.
	const headerGrowth = 2
	return c.chargeOwn(max(CallBytes, headerGrowth*c.stream.HeaderWireLength()))
}

func (c *call) selectBudgets(trust Trust) {
	c.trust, c.received = trust, 0
	to := c.gate.budgetsOf(trust)
	own, messages := charge{budget: &to.calls}, charge{budget: &to.messages}
	if sharesOf := c.gate.config.SharesOf; trust == User && sharesOf != nil {
		shares := sharesOf(c.ctx)
		own.share, messages.share = &shares.calls, &shares.messages
		if c.lasting {
			own.share = &shares.streams
		}
	}
	c.mu.Lock()
	c.own.shrinkTo(0)
	c.own, c.messages = own, messages
	c.mu.Unlock()
}

func (c *call) chargeOwn(bytes int) error {
	if !c.acquire(&c.own, bytes, c.lasting) {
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
	ok := !c.closed && to.tryAcquire(n, sparing)
	if ok {
		to.bytes += n
	}
	return ok
}

func (c *call) shrinkMessageTo(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.messages.shrinkTo(n)
}

func (c *call) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.own.shrinkTo(0)
	c.messages.shrinkTo(0)
}

// recycle closes a unary call, and returns the struct to the Gate's pool. If the call's timer has fired, the struct
// is not reused, because the timer's goroutine may still be using it.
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
	// End an idle stream if its caller still cannot be identified. Identification has already failed once, but
	// perhaps only because the router was still starting.
	case c.gate.config.Trust(c.ctx) == Unknown:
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

// refusal builds the gRPC error for a refused call. The error normally includes d, which promises the client that the
// call had no effect.
//
// If the client streams many messages, earlier ones may have taken effect. The error then has only a status code and
// a text.
func (c *call) refusal(d *kvpb.ErrorDetail) error {
	if refuse := c.gate.config.Refuse; refuse != nil {
		return refuse(d, c.manyMessages || c.trust == Unknown)
	}
	err := kvpb.Error(d)
	if c.manyMessages {
		return status.Error(status.Code(err), d.Message)
	}
	return err
}
