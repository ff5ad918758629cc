package callstream

import (
	"errors"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Fate is the outcome of a call.
type Fate uint8

const (
	// Answered means that Call.Response holds the server's response, which may be an error.
	Answered Fate = iota + 1
	// Unsent: the call never left this process.
	Unsent
	// Lost means that the call may have been sent, and no answer came.
	Lost
)

// Owner receives the outcome of a call. The stream invokes Settled once, when the call completes, unless the caller
// has abandoned the call. Settled must not block, because it runs on a goroutine that all calls share.
type Owner interface{ Settled(*Call) }

// Call is one attempt of a request. A retry needs a new Call, because the previous Call may still be part of a
// message that is being written.
type Call struct {
	// Request is filled in by the call's owner, except for the ID and the timeout, which the stream sets.
	Request  kvpb.Request
	Deadline time.Time
	Owner    Owner
	// Tenant is whose turn the call takes if the queue is long.
	Tenant work.Tenant
	// Delay, if positive, is how long the call may wait in the queue to share a message with later calls. The stream
	// sets no timer, so the caller must call Stream.Flush within that time. Any call without a Delay also flushes the
	// queue. Delay is ignored if the deadline is near.
	Delay time.Duration
	// Urgent makes the stream accept the call even under overload, when it refuses other calls with ErrBusy or
	// ErrSlow. The caller must limit the number of urgent calls itself.
	Urgent bool
	// Parked marks a call that the server holds until some event occurs, as in a long poll. The stream never refuses
	// such a call as ErrBusy or ErrSlow, and does not count it towards Config.MaxInflight. The caller must limit such
	// calls itself.
	Parked bool

	// The stream sets these fields before it calls Owner.Settled.
	Fate       Fate
	Response   *kvpb.Response // set if Fate is Answered
	AnsweredAt time.Time      // set if Fate is Answered
	Connection Connection     // set if Fate is Answered
	Cause      error          // why the call failed, if Fate is not Answered

	// SentAt is when the call was put into a message, or zero if the call was never sent. Read it only once the call
	// has completed, in Owner.Settled.
	SentAt time.Time

	// Guarded by the stream's lock.
	stage    stage
	queuedAt time.Duration // since Stream.began
	bytes    int
}

// memory estimates the bytes that the call occupies.
func (c *Call) memory() int { return c.bytes + 1<<10 }

type stage int

const (
	queued stage = iota
	sent
	completed
)

// fail sets the outcome of a call that will get no response.
func (c *Call) fail(cause error) {
	c.Fate, c.Cause = Unsent, cause
	if c.stage == sent {
		c.Fate = Lost
	}
	c.stage = completed
}

var (
	// ErrBusy: the limit of calls in flight is reached.
	ErrBusy = errors.New("too many calls in flight")
	// ErrSlow means that a new call is refused because the queued calls already wait too long to be sent.
	ErrSlow = errors.New("calls wait too long to be sent")
	// ErrTooLarge: the call does not fit into a message.
	ErrTooLarge = errors.New("the call exceeds the maximum message size")
	// ErrDeadline: the deadline of the call passed.
	ErrDeadline = errors.New("the deadline passed")
	// ErrClosed: Close was called on this side.
	ErrClosed = errors.New("the stream is closed")
	// ErrStopping: the server is shutting down and accepts no new calls.
	ErrStopping = errors.New("the other side is stopping")
)

// DownError says that the connection to the server is down. It holds the start time and the cause of the outage.
type DownError struct {
	Since time.Time
	Cause error
}

func (e *DownError) Error() string {
	return fmt.Sprintf("unreachable for %v: %v", time.Since(e.Since).Round(time.Second), e.Cause)
}

func (e *DownError) Unwrap() error { return e.Cause }

// isGoAway reports whether r announces the server's shutdown. The announcement has the ID 0, which no call has.
func isGoAway(r *kvpb.Response) bool {
	return r.Id == 0 && r.GetError().GetReason() == kvpb.Reason_REASON_SHUTTING_DOWN
}

// GoAway returns the notice that the named server is shutting down.
func GoAway(name string) *kvpb.Response {
	return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_SHUTTING_DOWN, "%s is stopping: send no more on this stream", name))
}
