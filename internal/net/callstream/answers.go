package callstream

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/net/vtcodec"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Answers queues the responses of one stream and limits the stream's calls in flight.
//
// Invariant: "used" counts the calls that have been read and whose answers have not been sent. "bytes" is the size of
// these calls and of their answers, and "partSlots" the further slots of the backlog that their operations take.
type Answers struct {
	ctx    context.Context
	server *Serving
	wake   chan struct{}

	mu              sync.Mutex
	room            *sync.Cond // wakes the stream's reader when the calls or bytes in flight decrease
	used, partSlots int
	bytes           int
	slots           backlog
	ready           []answer
	turns           work.Queue[answer] // the answers for which an earlier message had no room
	ended           bool               // the caller will send no more calls
	closed          bool               // the server will send no more answers
	err             error

	// Only the goroutine that writes the answers uses the fields below.
	sender   []answer
	stopping <-chan struct{} // closed when the server stops; set to nil once the shutdown notice is queued
	// quiet is nil until the server announces its shutdown to the client. From then on it fires at intervals. Each
	// time, the server checks whether the stream is idle, and if so closes it.
	quiet <-chan time.Time
}

type answer struct {
	response *kvpb.Response
	// slots is how many calls in flight this response completes. It is 1 for the response to a call, and 0 for an
	// unsolicited message such as a shutdown notice.
	slots   int
	bytes   int     // the size of the call plus that of the answer
	account Account // notified once the response has been sent or dropped; may be nil
	parts   int     // the operations of the call
}

// Size is what a stream has reserved for a call: the length of its encoding, and the result of Serving.Parts.
type Size struct{ Bytes, Parts int }

// SizeOf must be called before the server changes the call.
func (a *Answers) SizeOf(call *kvpb.Request) Size {
	if a.server.Parts == nil {
		return Size{Bytes: call.SizeVT()}
	}
	return Size{call.SizeVT(), a.server.Parts(call)}
}

// Account is notified when the stream no longer holds a response, so that the server can stop counting the response's
// memory.
type Account interface {
	// Sent is called once, after the transport has sent the response or the response has been dropped.
	Sent()
	// Tenant returns whose response it is. The responses without an account share one turn.
	Tenant() work.Tenant
}

func newAnswers(ctx context.Context, s *Serving) *Answers {
	a := &Answers{ctx: ctx, server: s, wake: make(chan struct{}, 1), slots: backlog{budget: s.Backlog}, stopping: s.Stopping}
	a.room = sync.NewCond(&a.mu)
	context.AfterFunc(ctx, func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.room.Broadcast()
	})
	return a
}

// reserve admits the given calls in order, until the stream reaches one of its limits. It waits if not even the first
// call fits. It returns the number of admitted calls, or 0 if the stream has ended.
func (a *Answers) reserve(calls []*kvpb.Request) (n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for n < len(calls) {
		size := a.SizeOf(calls[n])
		for a.ctx.Err() == nil && !a.makeRoom(size) {
			if n > 0 {
				return n
			}
			a.room.Wait()
		}
		if a.ctx.Err() != nil {
			return 0
		}
		a.used++
		a.bytes += size.Bytes
		a.partSlots += size.Parts / partsPerSlot
		n++
	}
	return n
}

func (a *Answers) makeRoom(size Size) bool {
	if a.used >= a.server.MaxInflight || (a.used > 0 && a.bytes+size.Bytes > maxStreamBytes) {
		return false
	}
	return a.slots.grow(a.used+1+a.partSlots+size.Parts/partsPerSlot, a.used == 0)
}

// Respond queues a response, and never blocks. The response must carry the ID of its call. callBytes must be the
// request's size on arrival, because the stream has reserved that amount and must release it.
func (a *Answers) Respond(callBytes int, response *kvpb.Response) {
	a.RespondFor(nil, callBytes, response)
}

// RespondFor queues a response, like Respond. Once the response has been sent or dropped, account.Sent is called, so
// that the server can stop counting the response's memory.
func (a *Answers) RespondFor(account Account, callBytes int, response *kvpb.Response) {
	a.respond(account, Size{Bytes: callBytes}, response)
}

// RespondTo is like Respond, for a server that counts the operations of its calls.
func (a *Answers) RespondTo(call Size, response *kvpb.Response) { a.respond(nil, call, response) }

func (a *Answers) respond(account Account, call Size, response *kvpb.Response) {
	x := answer{response, 1, response.SizeVT(), account, call.Parts}
	if x.bytes > maxCallBytes {
		x = a.replaceOversized(x)
	}
	a.push(x, call.Bytes)
}

// replaceOversized returns an error response to send in place of an answer that exceeds the message size limit.
// Sending the answer itself would break the stream for all its calls.
func (a *Answers) replaceOversized(x answer) answer {
	a.server.Budget.Release(a.cost([]answer{x}))
	d := kvpb.Detail(kvpb.Reason_REASON_TOO_LARGE,
		"the response has more than %d MiB, the message size limit; the request may have taken effect: ask for less at once", MaxMessageBytes>>20)
	d.Kind = kvpb.Kind_KIND_UNKNOWN
	response := kvpb.ErrorResponse(d)
	response.Id = x.response.Id
	return answer{response, x.slots, response.SizeVT(), x.account, x.parts}
}

// Notify queues an unsolicited message for the client, in the form of a response with ID 0. Notify never blocks. It
// reports false if the stream has ended, or if the client is far behind in reading.
func (a *Answers) Notify(notice *kvpb.Response) bool {
	a.mu.Lock()
	full := a.closed || a.bytes > maxStreamBytes
	a.mu.Unlock()
	if !full {
		a.push(answer{response: notice, bytes: notice.SizeVT()}, 0)
	}
	return !full
}

func (a *Answers) goAway(name string) {
	response := GoAway(name)
	a.push(answer{response: response, bytes: response.SizeVT()}, 0)
}

func (a *Answers) push(x answer, callBytes int) {
	a.mu.Lock()
	a.bytes += x.bytes
	x.bytes += callBytes
	a.ready = append(a.ready, x)
	closed := a.closed
	a.mu.Unlock()
	if closed {
		a.close()
		return
	}
	a.signal()
}

// close drops the queued answers. Answers that arrive later are dropped too.
func (a *Answers) close() {
	a.mu.Lock()
	dropped := a.ready
	a.turns.Remove(func(x answer) bool {
		dropped = append(dropped, x)
		return true
	})
	a.ready, a.closed = nil, true
	a.slots.close()
	a.mu.Unlock()
	a.server.Budget.Release(a.cost(dropped))
	tellAccounts(dropped)
}

func tellAccounts(answers []answer) {
	for _, x := range answers {
		if x.account != nil {
			x.account.Sent()
		}
	}
}

// cost returns how many bytes the given answers have acquired from Serving.Budget.
func (a *Answers) cost(answers []answer) (n int) {
	if a.server.Budget != nil {
		for _, x := range answers {
			n += a.server.Cost(x.response)
		}
	}
	return n
}

func (a *Answers) signal() {
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

func (a *Answers) queued() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.ready) + a.turns.Len()
}

// flush sends all answers that are ready.
func (a *Answers) flush(to interface{ SendMsg(any) error }) error {
	var message kvpb.Responses
	for {
		taken := a.nextMessage(&message)
		if len(taken) == 0 {
			return nil
		}
		if err := to.SendMsg(vtcodec.Charge(&message, a.server.Budget, a.cost(taken))); err != nil {
			tellAccounts(taken)
			a.close()
			return err
		}
		a.release(taken)
		tellAccounts(taken)
		// Let the sent responses be garbage collected. If they stayed referenced, they would hold memory that no
		// limit accounts for.
		clear(message.Responses)
		clear(taken)
	}
}

func (a *Answers) release(sent []answer) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range sent {
		a.used -= sent[i].slots
		a.bytes -= sent[i].bytes
		a.partSlots -= sent[i].parts / partsPerSlot
	}
	a.slots.shrink(a.used + a.partSlots)
	a.room.Signal()
}

// end records that the caller will send no more calls, and why.
func (a *Answers) end(err error) {
	a.mu.Lock()
	a.ended, a.err = true, err
	a.mu.Unlock()
	a.signal()
}

// drained reports whether the caller has stopped sending calls and all its calls have been answered.
func (a *Answers) drained() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.ended && a.used == 0
}

func (a *Answers) failure() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if errors.Is(a.err, io.EOF) {
		return nil
	}
	return a.err
}

func (a *Answers) idle() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.used == 0
}
