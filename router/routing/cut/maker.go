package cut

import (
	"cmp"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/backoff"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/routes"
)

// Config holds the timing of a Maker. Only Random is required.
type Config struct {
	// DrainTimeout bounds the first step of an attempt. Its default of 1.5 s is a little longer than a store
	// waits for open transactions. StepTimeout bounds each other step. Its default of 500 ms is longer than a
	// store pauses writes.
	DrainTimeout, StepTimeout time.Duration
	// FirstBackoff is the wait after the first failed attempt. The wait doubles with each failure, up to MaxBackoff.
	// The defaults are 100 ms and 5 s.
	FirstBackoff, MaxBackoff time.Duration
	// HoldHistory makes the shards keep their changes from the cut on, as a continuous backup needs (B8).
	HoldHistory bool
	// Random draws IDs and jitter.
	Random func() uint64
}

func (c Config) withDefaults() Config {
	c.DrainTimeout = cmp.Or(c.DrainTimeout, 1500*time.Millisecond)
	c.StepTimeout = cmp.Or(c.StepTimeout, 500*time.Millisecond)
	c.FirstBackoff = cmp.Or(c.FirstBackoff, 100*time.Millisecond)
	c.MaxBackoff = cmp.Or(c.MaxBackoff, 5*time.Second)
	return c
}

// Maker makes one cut, a consistent snapshot of all shards. It is not safe for concurrent use.
//
// Shards have no common clock or log, so a position in one shard says nothing about another shard. Instead each
// leader takes a snapshot, and later confirms that its shard has not changed since. An attempt has three steps. Each
// step goes to all shards at once, and only after all shards have answered the previous step:
//
//  1. Drain (B1) lets the open transactions end. It also finds the leaders, so that no plain write is paused while
//     some shard has no leader.
//  2. Pin (B2) pauses writes and takes the snapshot.
//  3. Confirm (B3) checks the snapshot, and ends the pause.
//
// Safety rests on one rule: every snapshot is taken before any Confirm is sent. If all shards confirm, they all had
// the state of their snapshots between those two steps. Draining and pausing only make it likely that all shards
// confirm.
//
// The snapshots of a failed attempt are released. The next attempt has another ID, so the snapshots of two attempts
// never mix. If the router dies, the stores end the drain and the pause by their own timers.
type Maker struct {
	config   Config
	deadline time.Time
	attempts int
	attempt  *attempt  // nil between two attempts
	wakeAt   time.Time // when the next attempt begins
}

// attempt is one run of the steps Drain, Pin and Confirm.
type attempt struct {
	cut      Cut
	released []bool // for each element of cut.Pins, whether Release has been sent
	step     kvpb.CutStep
	open     int // the number of unanswered requests in the current step
	failure  *kvpb.ErrorDetail
	moment   time.Time
	pause    time.Duration
}

// Work is what the caller of Next must do.
type Work struct {
	// Steps holds the requests to send. They must be sent even if the field Result is set.
	Steps []*Step
	// WakeAt, unless zero, is when to call Next again. It is set only if all steps have been answered.
	WakeAt time.Time
	Result *Result
}

// Step is a request for one shard.
type Step struct {
	Request *kvpb.Request
	Pin     parts.Pin
	// Store is the store to which the request must go. If it is zero, the request goes to the shard's leader.
	Store    ident.StoreID
	Deadline time.Time

	attempt *attempt // nil if the response does not matter
	at      int      // the index of the step's shard in the attempt's pins
}

// Result is the outcome of a Maker: a cut or an error.
type Result struct {
	Cut *Cut
	Err *kvpb.ErrorDetail
	// Time is a moment at which every shard had exactly the state of its snapshot.
	Time time.Time
	// Pause is the longest time for which any shard held writes back.
	Pause    time.Duration
	Attempts int
}

// NewMaker returns a Maker that begins no further attempt after the deadline.
func NewMaker(c Config, deadline time.Time) *Maker {
	return &Maker{config: c.withDefaults(), deadline: deadline}
}

// Next returns what is due. Call it at the start, after each Answered or Moved, and at Work.WakeAt,
// until it returns a Result.
func (m *Maker) Next(now time.Time, table *routes.Table) Work {
	switch a := m.attempt; {
	case a == nil && now.Before(m.wakeAt):
		return Work{WakeAt: m.wakeAt}
	case a == nil:
		return m.begin(now, table)
	case a.failure != nil:
		return m.abort(now)
	default:
		return m.advance(now)
	}
}

// begin starts an attempt by sending the Drain step to every shard in the table.
func (m *Maker) begin(now time.Time, table *routes.Table) (work Work) {
	all := table.Routes()
	a := &attempt{
		cut:      Cut{Cluster: table.Cluster, ID: m.config.Random()},
		released: make([]bool, len(all)),
		step:     kvpb.CutStep_CUT_STEP_DRAIN,
		open:     len(all),
	}
	m.attempt = a
	m.attempts++
	for i, route := range all {
		a.cut.Pins = append(a.cut.Pins, Pin{Shard: route.Shard, Hashes: route.Range})
		step := a.ask(i, now.Add(m.config.DrainTimeout))
		step.Pin = parts.PinOf(route)
		step.Request.GetCutStep().HoldHistory = m.config.HoldHistory
		work.Steps = append(work.Steps, step)
	}
	return work
}

// ask returns the request of the current step for the shard at the given index in a.cut.Pins.
func (a *attempt) ask(at int, deadline time.Time) *Step {
	step := a.cut.step(a.step, a.cut.Pins[at], deadline)
	step.attempt, step.at = a, at
	return step
}

// advance takes the next step once every shard has answered the current one.
func (m *Maker) advance(now time.Time) (work Work) {
	a := m.attempt
	if a.open > 0 {
		return Work{}
	}
	switch a.step {
	case kvpb.CutStep_CUT_STEP_DRAIN:
		a.step = kvpb.CutStep_CUT_STEP_PIN
	case kvpb.CutStep_CUT_STEP_PIN:
		a.step = kvpb.CutStep_CUT_STEP_CONFIRM
		a.moment = now
	default:
		return Work{Result: &Result{Cut: &a.cut, Time: a.moment, Pause: a.pause, Attempts: m.attempts}}
	}
	a.open = len(a.cut.Pins)
	for i := range a.cut.Pins {
		work.Steps = append(work.Steps, a.ask(i, now.Add(m.config.StepTimeout)))
	}
	return work
}

// abort sends Release to each shard of a failed attempt as soon as the shard's store is known, because the attempt
// may be holding back writes there. After the last response it schedules the next attempt.
func (m *Maker) abort(now time.Time) (work Work) {
	a := m.attempt
	for i, pin := range a.cut.Pins {
		if pin.Store != 0 && !a.released[i] {
			a.released[i] = true
			work.Steps = append(work.Steps, a.cut.step(kvpb.CutStep_CUT_STEP_RELEASE, pin, now.Add(m.config.StepTimeout)))
		}
	}
	if a.open > 0 {
		return work
	}
	m.attempt = nil
	m.wakeAt = now.Add(m.backoff(a.failure))
	if isFinal(a.failure) || m.wakeAt.After(m.deadline) {
		work.Result = &Result{Err: m.explain(a.failure), Attempts: m.attempts}
	} else {
		work.WakeAt = m.wakeAt
	}
	return work
}

// backoff returns the wait before the next attempt. It is randomized, so that the cuts of two routers do not collide
// again.
func (m *Maker) backoff(why *kvpb.ErrorDetail) time.Duration {
	wait := backoff.Delay(m.config.FirstBackoff, m.config.MaxBackoff, m.attempts-1, m.config.Random())
	return max(wait, time.Duration(why.RetryAfterMs)*time.Millisecond)
}

// isFinal reports whether another attempt by this router would fail in the same way.
func isFinal(d *kvpb.ErrorDetail) bool {
	return d.Reason == kvpb.Reason_REASON_UNIMPLEMENTED || d.Reason == kvpb.Reason_REASON_SHUTTING_DOWN
}

// explain turns the last failure into the client's error.
func (m *Maker) explain(last *kvpb.ErrorDetail) *kvpb.ErrorDetail {
	var d *kvpb.ErrorDetail
	switch last.Reason {
	case kvpb.Reason_REASON_SHUTTING_DOWN:
		return last
	case kvpb.Reason_REASON_UNIMPLEMENTED:
		d = kvpb.Detail(last.Reason, "store %d is too old for a cut: upgrade all stores", last.Store)
		if m.config.HoldHistory {
			d.Message = "a continuous backup cannot begin: " + last.Message
		}
	case kvpb.Reason_REASON_NO_QUORUM:
		d = kvpb.Detail(last.Reason, "a cut needs every shard: %s", last.Message)
	default:
		d = kvpb.Detail(kvpb.Reason_REASON_DEADLINE, "no cut succeeded in the time allowed; attempt %d failed because %s", m.attempts, last.Message)
	}
	d.Shard, d.Store = last.Shard, last.Store
	return d
}

// Answered takes the response to a step, or the error with which sending it ended.
func (m *Maker) Answered(s *Step, r *kvpb.Response) {
	a := s.attempt
	if a == nil {
		return
	}
	a.open--
	if d := r.GetError(); d != nil {
		if a.failure == nil || isFinal(d) {
			a.failure = d
		}
		return
	}
	switch got, pin := r.GetCutStep(), &a.cut.Pins[s.at]; s.Request.GetCutStep().GetStep() {
	case kvpb.CutStep_CUT_STEP_DRAIN:
		pin.Store = ident.StoreID(got.GetStore())
	case kvpb.CutStep_CUT_STEP_PIN:
		pin.Index, pin.Position = got.GetIndex(), got.GetPosition()
		if m.config.HoldHistory && pin.Position == nil {
			a.failure = kvpb.Detail(kvpb.Reason_REASON_UNIMPLEMENTED, "store %v is too old: upgrade all stores", pin.Store)
		}
	default:
		a.pause = max(a.pause, time.Duration(got.GetPauseMs())*time.Millisecond)
	}
}

// Moved reports that the shard of a step has been replaced, as by a split.
func (m *Maker) Moved(s *Step) {
	m.Answered(s, kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_EPOCH_STALE, "shard %v has split", s.Pin.Shard)))
}
