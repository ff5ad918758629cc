package callstream

import (
	"errors"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Fate is the outcome of a call.
type Fate int

const (
	// Answered means that Call.Response holds the server's response, which may be an error.
	Answered Fate = iota + 1
	// Unsent: the call never left this process.
	Unsent
	// Lost means that the call may have been sent, and no answer came.
	Lost
)

// Owner is notified exactly once when its call completes. Settled runs on a goroutine shared
// by all calls and must not block.
type Owner interface{ Settled(*Call) }

// Call is one attempt of a request. A retry needs a new Call, because the previous Call may still be part of a
// message that is being written.
type Call struct {
	// Request is filled in by the call's owner, except for the ID and the timeout, which the stream sets.
	Request  kvpb.Request
	Deadline time.Time
	Owner    Owner
	// Urgent exempts the call from the limits on calls in flight and on the queue's delay. The caller must limit
	// such calls itself.
	Urgent bool
	// Parked marks a call that the server holds until some event occurs, as in a long poll. Such a call is exempt
	// from the same limits as an Urgent call, and takes no in-flight slot from other calls. The caller must limit
	// such calls itself.
	Parked bool
	// Delay, if positive, leaves the call in the queue until Flush is called or a call without a Delay is sent. The
	// caller must call Flush within that time. A call with a near deadline is sent at once.
	Delay time.Duration

	// The stream sets these fields before it calls Owner.Settled.
	Fate       Fate
	Response   *kvpb.Response // set if Fate is Answered
	AnsweredAt time.Time      // set if Fate is Answered
	Cause      error          // why the call failed, if Fate is not Answered

	// SentAt is when the call was put into a message, or zero if the call was never sent. Read this field in
	// Owner.Settled.
	SentAt time.Time

	// Guarded by the stream's lock.
	stage    stage
	queuedAt time.Time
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

// DownError says since when there has been no connection, and why.
type DownError struct {
	Since time.Time
	Cause error
}

func (e *DownError) Error() string {
	return fmt.Sprintf("unreachable for %v: %v", time.Since(e.Since).Round(time.Second), e.Cause)
}

func (e *DownError) Unwrap() error { return e.Cause }

// isGoAway reports whether r announces the server's shutdown. Call IDs start at 1, so no
// call's response matches.
func isGoAway(r *kvpb.Response) bool {
	return r.Id == 0 && r.GetError().GetReason() == kvpb.Reason_REASON_SHUTTING_DOWN
}

// GoAway returns the notice that the named server is shutting down.
func GoAway(name string) *kvpb.Response {
	return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_SHUTTING_DOWN, "%s is stopping: send no more on this stream", name))
}
