package cut

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/backoff"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
)

// Config configures how a Maker takes a consistent snapshot of all shards. Only the field Random is required.
type Config struct {
	// DrainTimeout bounds the first step of taking a snapshot of all shards. In that step, the stores wait for open
	// transactions to end. The default is 1.5 s, a little above the stores' own limit for that wait.
	//
	// StepTimeout bounds each later step. The default is 500 ms, which is longer than a store may pause writes for
	// the snapshot.
	DrainTimeout, StepTimeout time.Duration
	// FirstBackoff is the wait after the first failed attempt. The wait doubles with each failure, up to MaxBackoff.
	// The defaults are 100 ms and 5 s.
	FirstBackoff, MaxBackoff time.Duration
	// HoldHistory makes each shard keep a history of the changes made after the cut. A continuous backup needs that
	// history (B8).
	HoldHistory bool
	// OnlyShardOf and Urgent are as in kvpb.CreateCutRequest (G4).
	OnlyShardOf []byte
	Urgent      bool
	// Snapshot, if set, asks for a client's snapshot. DrainTimeout then bounds all its steps, because each may wait for
	// locks, and the defaults of the backoffs are 10 ms and 500 ms.
	Snapshot *Snapshot
	// Random is the source of cut IDs and of the jitter in backoffs.
	Random func() uint64
}

func (c Config) withDefaults() Config {
	if c.Snapshot != nil {
		c.FirstBackoff = cmp.Or(c.FirstBackoff, 10*time.Millisecond)
		c.MaxBackoff = cmp.Or(c.MaxBackoff, 500*time.Millisecond)
	}
	c.DrainTimeout = cmp.Or(c.DrainTimeout, 1500*time.Millisecond)
	c.StepTimeout = cmp.Or(c.StepTimeout, 500*time.Millisecond)
	c.FirstBackoff = cmp.Or(c.FirstBackoff, 100*time.Millisecond)
	c.MaxBackoff = cmp.Or(c.MaxBackoff, 5*time.Second)
	return c
}

// Maker makes one cut. It is not safe for concurrent use.
//
// Shards have no common clock or log. So each leader takes a snapshot, and later confirms that its shard has not
// changed since. An attempt has three steps, and all shards must finish one step before the next begins:
//
//  1. Drain (B1) lets the open transactions end. It also makes sure that every shard has a leader, so that an
//     election does not prolong the pause.
//  2. Pin (B2) pauses writes and takes the snapshot.
//  3. Confirm (B3) checks that the shard is unchanged, and resumes writes.
//
// If all shards confirm, all snapshots were current at the end of step 2. That alone makes the cut consistent.
// Draining and pausing only make success likely.
//
// The snapshots of a failed attempt are released. Each attempt has its own ID, so the snapshots of two attempts never
// mix. If the router dies, the stores resume normal work after a timeout.
//
// A client's [Snapshot] has other steps, and is otherwise made in the same way.
type Maker struct {
	config   Config
	deadline time.Time
	attempts int
	attempt  *attempt  // nil between two attempts
	wakeAt   time.Time // when the next attempt begins
	// contended is set once an attempt at a snapshot has met a write or a lock.
	contended bool
}

// attempt is one try at taking a consistent snapshot of all shards.
type attempt struct {
	cut      Cut
	released []bool // for each shard in cut.Pins, whether its store was told to drop the snapshot
	step     kvpb.CutStep
	later    []kvpb.CutStep
	// conflict says that the failure is a write or a lock in the ranges of a snapshot.
	conflict bool
	// Each step sends requests to the shards. "open" counts the requests that have no response yet.
	open    int
	failure *kvpb.ErrorDetail
	moment  time.Time
	pause   time.Duration
	gates   []*kvpb.Gate
}

// Work is the result of Maker.Next. It tells the caller which requests to send, when to call again, and whether the
// Maker has finished.
type Work struct {
	// Steps holds the requests to send. They must be sent even if the field Result is set.
	Steps []*Step
	// WakeAt, unless zero, is when to call Next again. It is set only if all steps have been answered.
	WakeAt time.Time
	// Rests says that a shard has asked to wait until WakeAt.
	Rests  bool
	Result *Result
}

// Step is a request for one shard.
type Step struct {
	Request *kvpb.Request
	Pin     parts.Pin
	// Store is the store to which the request must go. If it is zero, the request goes to the shard's leader.
	Store    ident.StoreID
	Deadline time.Time

	// "attempt" is the try at making a cut to which this request belongs. It is nil if the response will be ignored.
	attempt *attempt
	at      int // the index of the step's shard in attempt.cut.Pins
}

// Result is the outcome of a Maker: a consistent snapshot of all shards, or an error.
type Result struct {
	Cut *Cut
	Err *kvpb.ErrorDetail
	// Time is the moment of the cut: at this time, every shard held exactly the data that the cut shows.
	Time time.Time
	// Pause is the longest time for which any shard held writes back.
	Pause    time.Duration
	Attempts int
	Gates    []*kvpb.Gate
	// Held says that writers had to wait for a client's snapshot.
	Held bool
}

// NewMaker returns a Maker, which tries to take a consistent snapshot of all shards. It does not retry after the
// deadline.
func NewMaker(c Config, deadline time.Time) *Maker {
	return &Maker{config: c.withDefaults(), deadline: deadline}
}

// Next returns what the caller must do now, such as the requests to send. Call it once to begin. Call it again after
// each Maker.Answered or Maker.Moved, and when the time Work.WakeAt arrives. The Maker has finished once Work.Result
// is set.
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

// begin starts an attempt to make a cut. It returns the first request for every shard.
func (m *Maker) begin(now time.Time, table *routes.Table) (work Work) {
	all, single := table.Routes(), len(m.config.OnlyShardOf) > 0
	if single {
		all = []*routes.Route{table.Find(m.config.OnlyShardOf)}
	}
	steps, snapshot := []kvpb.CutStep{kvpb.CutStep_CUT_STEP_DRAIN, kvpb.CutStep_CUT_STEP_PIN, kvpb.CutStep_CUT_STEP_CONFIRM}, m.config.Snapshot
	if snapshot != nil {
		all = snapshot.routes(table)
		single = len(all) == 1
		steps = snapshotSteps(single, m.contended)
	}
	a := &attempt{
		cut:      Cut{Cluster: table.Cluster, ID: m.config.Random()},
		released: make([]bool, len(all)),
		step:     steps[0], later: steps[1:],
		open: len(all),
	}
	m.attempt = a
	m.attempts++
	for _, route := range all {
		a.cut.Pins = append(a.cut.Pins, Pin{Shard: route.Shard, Hashes: route.Range})
	}
	if single {
		a.cut.Pins[0].Hashes = partition.Whole
	}
	if snapshot != nil {
		a.cut.bind(snapshot)
	}
	for i, route := range all {
		step := a.ask(i, m.stepDeadline(now, m.config.DrainTimeout))
		step.Pin = parts.PinOf(route)
		ask := step.Request.GetCutStep()
		ask.HoldHistory, ask.Urgent = m.config.HoldHistory, single && m.config.Urgent
		if snapshot != nil {
			ask.Ranges = snapshot.Ranges
		}
		work.Steps = append(work.Steps, step)
	}
	return work
}

// stepDeadline lets an attempt at a cut end after the Maker's deadline, but not one for which a client waits.
func (m *Maker) stepDeadline(now time.Time, timeout time.Duration) time.Time {
	if m.config.Snapshot == nil {
		return now.Add(timeout)
	}
	return now.Add(min(m.config.DrainTimeout, m.deadline.Sub(now)))
}

// ask builds the request that tells one shard to perform a.step. "at" is the shard's index in
// a.cut.Pins.
func (a *attempt) ask(at int, deadline time.Time) *Step {
	step := a.cut.step(a.step, a.cut.Pins[at], deadline)
	step.attempt, step.at = a, at
	return step
}

// advance sends the next step of making a cut once every shard has answered the current step. After the last step it
// returns the result.
func (m *Maker) advance(now time.Time) (work Work) {
	a := m.attempt
	if a.open > 0 {
		return Work{}
	}
	if takesPin(a.step) {
		a.moment = now
	}
	if len(a.later) == 0 {
		return Work{Result: &Result{Cut: &a.cut, Time: a.moment, Pause: a.pause, Attempts: m.attempts, Gates: a.gates, Held: m.contended}}
	}
	a.step, a.later = a.later[0], a.later[1:]
	a.open = len(a.cut.Pins)
	for i := range a.cut.Pins {
		work.Steps = append(work.Steps, a.ask(i, m.stepDeadline(now, m.config.StepTimeout)))
	}
	return work
}

func takesPin(step kvpb.CutStep) bool {
	return step == kvpb.CutStep_CUT_STEP_PIN || step == kvpb.CutStep_CUT_STEP_SNAPSHOT_PIN || step == kvpb.CutStep_CUT_STEP_SNAPSHOT_TAKE
}

// abort cleans up after a failed attempt to take a snapshot of all shards. It tells the stores that have responded so
// far to drop their snapshots and resume writes. It runs again after each further response. Once no response is
// outstanding, it schedules a retry or gives up.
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
	if a.conflict && !m.contended {
		m.contended, m.wakeAt = true, now
	}
	if m.isFinal(a.failure) || m.wakeAt.After(m.deadline) {
		work.Result = &Result{Err: m.explain(a.failure), Attempts: m.attempts}
	} else {
		work.WakeAt, work.Rests = m.wakeAt, a.failure.RetryAfterMs > 0
	}
	return work
}

// backoff returns the wait before the next attempt. The wait is random, so that two routers that tried to take
// snapshots at the same time do not collide again.
func (m *Maker) backoff(why *kvpb.ErrorDetail) time.Duration {
	wait := backoff.Delay(m.config.FirstBackoff, m.config.MaxBackoff, m.attempts-1, m.config.Random())
	return max(wait, time.Duration(why.RetryAfterMs)*time.Millisecond)
}

// isFinal reports whether another attempt by this router would fail in the same way.
func (m *Maker) isFinal(d *kvpb.ErrorDetail) bool {
	if m.config.Snapshot != nil && endsSnapshot(d) {
		return true
	}
	return d.Reason == kvpb.Reason_REASON_UNIMPLEMENTED || d.Reason == kvpb.Reason_REASON_SHUTTING_DOWN
}

// explain returns the error for the client when the Maker gives up on a cut. The argument is the error of the last
// attempt.
func (m *Maker) explain(last *kvpb.ErrorDetail) *kvpb.ErrorDetail {
	if m.config.Snapshot != nil {
		return explainSnapshot(last, m.attempts)
	}
	var d *kvpb.ErrorDetail
	switch last.Reason {
	case kvpb.Reason_REASON_SHUTTING_DOWN, kvpb.Reason_REASON_UNIMPLEMENTED:
		return last
	case kvpb.Reason_REASON_NO_QUORUM:
		d = kvpb.Detail(last.Reason, "a cut needs every shard: %s", last.Message)
	default:
		d = kvpb.Detail(kvpb.Reason_REASON_DEADLINE, "no cut succeeded in the time allowed; attempt %d failed because %s", m.attempts, last.Message)
	}
	d.Shard, d.Store = last.Shard, last.Store
	return d
}

// Answered records the response to the request s. If the request could not be delivered, r must hold the error.
func (m *Maker) Answered(s *Step, r *kvpb.Response) {
	a := s.attempt
	if a == nil {
		return
	}
	a.open--
	if d := r.GetError(); d != nil {
		if a.failure == nil || m.isFinal(d) || (!m.isFinal(a.failure) && d.RetryAfterMs > a.failure.RetryAfterMs) {
			a.failure = d
		}
		return
	}
	got, pin := r.GetCutStep(), &a.cut.Pins[s.at]
	if s.Store == 0 {
		pin.Store = ident.StoreID(got.GetStore())
	}
	switch {
	case got.GetConflict():
		a.conflict = true
		a.failure = cmp.Or(a.failure, kvpb.Detail(kvpb.Reason_REASON_CUT_LOST, "keys of the range were written or locked in shard %v", pin.Shard))
	case takesPin(s.Request.GetCutStep().GetStep()):
		pin.Index, pin.Position = got.GetIndex(), got.GetPosition()
		for _, g := range got.GetGates() {
			if !slices.ContainsFunc(a.gates, func(known *kvpb.Gate) bool { return known.Epoch == g.Epoch && bytes.Equal(known.Prefix, g.Prefix) }) {
				a.gates = append(a.gates, g)
			}
		}
	default:
		a.pause = max(a.pause, time.Duration(got.GetPauseMs())*time.Millisecond)
	}
}

// Moved tells the Maker that the request s has failed because its shard was replaced, for example by a split.
func (m *Maker) Moved(s *Step) {
	m.Answered(s, kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_EPOCH_STALE, "shard %v has split", s.Pin.Shard)))
}
