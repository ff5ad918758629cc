package transact

import (
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
)

// Machine is the interface of the state machines Txn and Resolver, which return requests for the caller to send. Call
// Next once to begin. Call it again after each Machine.Answered or Machine.Moved, and when the time Work.WakeAt
// arrives. The machine has finished once Work.Done is set.
type Machine interface {
	Next(now time.Time, table *routes.Table) Work
	// Answered gives the state machine the response to one of its requests. If the sender has given up retrying, the
	// response holds the last error.
	Answered(*Step, *kvpb.Response)
	// Moved ends a request whose shard has been replaced, for example by a split. "doubt" is the error of a try that
	// may have taken effect, or nil if there was none.
	Moved(s *Step, doubt *kvpb.ErrorDetail)
}

// Work is what the caller of Machine.Next must do next. The caller must handle the fields in the order of their
// declaration.
type Work struct {
	// Resolve holds locks that other transactions seem to have abandoned. The caller must pass each to
	// Coordinator.Resolve, to have it released.
	Resolve []*kvpb.TxnLock
	Steps   []*Step
	// Wake has the Call.Wake of the transactions whose turn has come. The caller must call each, and hold no lock
	// meanwhile. Their steps then follow those that release this transaction's locks.
	Wake []func()
	// Result is the result for the client. A Txn returns it exactly once, and may return further steps afterwards.
	Result *Result
	// Forget, if set, identifies a transaction whose stored commit decision is no longer needed, because all its
	// shards have applied it. The caller must pass it to Forgetter.Add, to have the decision deleted.
	Forget *kvpb.TxnAttempt
	// WakeAt, unless zero, is the time at which the caller must call Next again.
	WakeAt time.Time
	// Dropped means that the Txn has discarded the shards' responses so far. The caller may release the memory that
	// it has reserved for them. Only the values in Work.Result are still in use.
	Dropped bool
	Done    bool
}

// Step is one request to one shard. Its sender finds the leader and retries, as for any other request. All tries of a
// write carry the same session and sequence number, and no try is made after the deadline.
//
// Txn and Resolver rely on this guarantee (R36): if a step ends with an error of the kind "refused", none of its
// tries has taken effect, and none ever will.
type Step struct {
	// Request is the request to send. The sender fills in Request.Target. If the request is a write without a
	// session, the sender also adds its own session and a sequence number.
	Request *kvpb.Request
	// Pin ties the request to one specific shard. If Pin is zero, the request goes to whichever shard owns Step.Hash.
	Pin      parts.Pin
	Hash     partition.Hash
	Deadline time.Time
	// NoWait makes the step fail instead of waiting if its shard answers BUSY or has no leader. It is set while the
	// transaction holds locks, because waiting would block other requests and could deadlock (X3).
	NoWait bool
	// FailFast makes the request fail instead of waiting if its shard has no leader. A write that may already have
	// been applied waits anyway.
	FailFast bool
	// FirstTry means that no earlier try of this request can have taken effect. The code that sends the request may
	// set it before delivering the response. If the store has refused the write's timestamp as expired, FirstTry
	// allows a retry with a new timestamp. Without FirstTry, that retry could apply the writes twice.
	FirstTry bool

	ended, moved bool
	response     *kvpb.Response
	// err is the request's final error, or nil. If the request has ended because its shard was replaced (s.moved), a
	// nil err means that it had no effect.
	err *kvpb.ErrorDetail
}

func (s *Step) succeeded() bool { return s.ended && !s.moved && s.err == nil }

// hadNoEffect reports whether the finished request has certainly changed nothing. Neither the request nor any retry
// of it has entered a shard's log, or ever will.
func (s *Step) hadNoEffect() bool {
	if s.err == nil {
		return s.moved
	}
	return s.err.Kind == kvpb.Kind_KIND_REFUSED && !s.err.IsOutcome()
}

// machine is the state that Txn and Resolver have in common. An arriving response is just saved with its request. The
// method Next processes it later, because processing needs the current time, which only Next receives.
type machine struct {
	coordinator *Coordinator
	inFlight    int

	// The following fields are valid only during a call of Next.
	now   time.Time
	table *routes.Table
	work  Work
}

// Answered stores the response to the request s. The next call of Next acts on it.
func (m *machine) Answered(s *Step, r *kvpb.Response) {
	m.inFlight--
	s.ended = true
	s.response = r
	s.err = r.GetError()
}

// Moved ends the request s because its shard was replaced, for example by a split. "doubt" is the error of a try that
// may have taken effect, or nil. The caller must call Next afterwards.
func (m *machine) Moved(s *Step, doubt *kvpb.ErrorDetail) {
	m.inFlight--
	s.ended = true
	s.moved = true
	s.err = doubt
}

func (m *machine) send(s *Step) *Step {
	m.inFlight++
	m.work.Steps = append(m.work.Steps, s)
	return s
}

// takeWork returns and clears the work that a call of Next has collected. It sets Work.Done if the argument is true
// and no request is in flight.
func (m *machine) takeWork(done bool) Work {
	work := m.work
	work.Done = done && m.inFlight == 0
	m.work = Work{}
	return work
}

// limit returns the default deadline for a new request to a shard: the current time plus Config.Limit. It does not
// take the client's deadline into account.
func (m *machine) limit() time.Time { return m.now.Add(m.coordinator.config.Limit) }
