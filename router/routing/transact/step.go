package transact

import (
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
)

// Machine is a Txn or a Resolver. Its owner calls Next at the start, after each Answered or Moved,
// and at Work.WakeAt, until the work is Done.
type Machine interface {
	Next(now time.Time, table *routes.Table) Work
	// Answered ends a step with the store's response, or with the error of its last try.
	Answered(*Step, *kvpb.Response)
	// Moved ends a step that was tied to a shard which has been replaced, as by a split. The argument doubt is nil
	// unless a try may have taken effect.
	Moved(s *Step, doubt *kvpb.ErrorDetail)
}

// Work is what the owner of a Machine must do, in the order of the fields.
type Work struct {
	// Resolve holds abandoned locks. The owner must pass each lock to Coordinator.Resolve.
	Resolve []*kvpb.TxnLock
	Steps   []*Step
	// Result is the result for the client. A Txn returns it exactly once, and may return further steps afterwards.
	Result *Result
	// Forget is a committed attempt that all its shards have applied. The owner must pass it to Forgetter.Add.
	Forget *kvpb.TxnAttempt
	// WakeAt is when a pause ends, or zero.
	WakeAt time.Time
	// Dropped says that the machine no longer holds the values of earlier responses, except in Result.
	Dropped bool
	Done    bool
}

// Step is one request to one shard. Its sender finds the leader and retries, as for any other request. All tries of a
// write carry the same sequence number of one session, and no try is made after the deadline.
//
// The machines rely on R36: a step ends with an error of the kind "refused" only if none of its tries has taken
// effect or still can.
type Step struct {
	// Request is the request to send, without its field Target. If the request writes and has no session, the sender
	// gives it a sequence number in the sender's own session.
	Request *kvpb.Request
	// Pin is the only shard that may get the request. If Pin is zero, the request goes to the shard that owns the
	// hash in the field Hash.
	Pin      parts.Pin
	Hash     partition.Hash
	Deadline time.Time
	// NoWait says that BUSY or a shard without a leader ends the step, because the transaction holds
	// locks (X3).
	NoWait bool
	// FailFast says that the step fails if its shard has no leader, unless a try may have taken effect.
	FailFast bool
	// FirstTry may be set by the sender before Answered, if no earlier try can have taken effect.
	FirstTry bool

	ended, moved bool
	response     *kvpb.Response
	// If the step ended because its shard was replaced, err is set only if a try may have taken effect.
	err *kvpb.ErrorDetail
}

// succeeded reports whether the step has ended with a response that is no error.
func (s *Step) succeeded() bool { return s.ended && !s.moved && s.err == nil }

// hadNoEffect reports whether the step has ended, and no try of it has reached a log or still can.
func (s *Step) hadNoEffect() bool {
	if s.err == nil {
		return s.moved
	}
	return s.err.Kind == kvpb.Kind_KIND_REFUSED && !s.err.IsOutcome()
}

// machine is the part that Txn and Resolver share. Responses are only recorded in their steps;
// all decisions are made in Next, which knows the time.
type machine struct {
	coordinator *Coordinator
	inFlight    int

	// The following fields are valid only during a call of Next.
	now   time.Time
	table *routes.Table
	work  Work
}

// Answered implements Machine.
func (m *machine) Answered(s *Step, r *kvpb.Response) {
	m.inFlight--
	s.ended = true
	s.response = r
	s.err = r.GetError()
}

// Moved implements Machine.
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

// takeWork returns and clears the work that a call of Next has collected.
func (m *machine) takeWork(done bool) Work {
	work := m.work
	work.Done = done && m.inFlight == 0
	m.work = Work{}
	return work
}

// limit is the deadline of a step that no client waits for.
func (m *machine) limit() time.Time { return m.now.Add(m.coordinator.config.Limit) }
