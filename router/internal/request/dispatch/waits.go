package dispatch

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// slowStep is the time from which a step of a transaction is a cause of its own. Shorter ones count for the lock that has
// made the transaction repeat them.
const slowStep = 500 * time.Millisecond

// waits divides a request's time among its causes. A request that meets no obstacle has none.
//
// A failed attempt and the backoff after it count for the cause of the failure. The last attempt counts for what the
// store has reported, and the rest of it for that store.
type waits struct {
	all kvpb.Waits
	// "current", unless nil, is the cause of the time after "since".
	current *kvpb.Wait
	since   time.Time
	// reported is what the store has said of the latest attempt.
	reported *kvpb.Wait
	// lastFailed says that the latest attempt is counted already.
	lastFailed bool
}

func (f *flight) ownWaits() *waits {
	if f.waits == nil {
		f.waits = &waits{since: time.Now().Add(-f.roundTrip)}
	}
	return f.waits
}

// countUntil adds the time up to "end" to the current cause.
func (w *waits) countUntil(end time.Time) {
	if !end.After(w.since) {
		return
	}
	if w.current != nil {
		w.all.Add(w.current.Lasting(end.Sub(w.since)))
	}
	w.since = end
}

// beginWait names the cause of the time until the next attempt.
func (f *flight) beginWait(cause kvpb.Wait_Cause) {
	w := f.ownWaits()
	w.countUntil(time.Now())
	w.current = &kvpb.Wait{Cause: cause}
}

// endWait is called at the start of an attempt, and when the request goes on to another wait.
func (w *waits) endWait() {
	if w != nil {
		w.countUntil(time.Now())
		w.current, w.reported, w.lastFailed = nil, nil, false
	}
}

// takeWait moves a store's report from a response, since clients must not see it.
func (f *flight) takeWait(r *kvpb.Response) {
	if r.Waited != nil {
		f.ownWaits().reported, r.Waited = r.Waited, nil
	}
	if lock := r.GetTxnDecide().GetLock(); lock != nil {
		f.noteLock(lock)
	}
}

func (f *flight) noteLock(lock *kvpb.TxnLock) {
	if w := f.ownWaits(); len(lock.Key) > 0 || w.reported.GetCause() != kvpb.Wait_CAUSE_LOCK {
		w.reported = &kvpb.Wait{Cause: kvpb.Wait_CAUSE_LOCK, Key: lock.Key}
	}
}

// noteFailure finds the cause of the attempt that has just failed.
func (f *flight) noteFailure(d *kvpb.ErrorDetail) {
	w := f.ownWaits()
	w.lastFailed = true
	switch d.Reason {
	case kvpb.Reason_REASON_NOT_LEADER, kvpb.Reason_REASON_NO_SHARD, kvpb.Reason_REASON_NO_QUORUM, kvpb.Reason_REASON_EPOCH_STALE,
		kvpb.Reason_REASON_LEADERSHIP_LOST, kvpb.Reason_REASON_CONNECTION_LOST, kvpb.Reason_REASON_SHUTTING_DOWN, kvpb.Reason_REASON_NOT_READY:
		w.current = &kvpb.Wait{Cause: kvpb.Wait_CAUSE_LEADER, Shard: uint64(f.attempts.Route.Shard)}
	case kvpb.Reason_REASON_BUSY, kvpb.Reason_REASON_DEADLINE:
		w.current = w.reported
		if w.current == nil {
			w.current = &kvpb.Wait{Cause: kvpb.Wait_CAUSE_STORE, Store: uint64(f.attempts.Store)}
		}
	default: // The error is the request's result.
		w.lastFailed = false
	}
}

// longestWait returns what a finished request has waited for longest, or nil if it has hardly waited.
func (f *flight) longestWait() *kvpb.Wait {
	w := f.ownWaits()
	w.countUntil(time.Now())
	if !w.lastFailed {
		w.all.Add(w.reported)
		if rest := kvpb.WaitFor(kvpb.Wait_CAUSE_STORE, f.roundTrip-w.reported.Duration()); rest != nil {
			rest.Store = uint64(f.attempts.Store)
			w.all.Add(rest)
		}
	}
	w.current, w.lastFailed = nil, true
	return w.all.Longest()
}

// noteWaitsOf adds a finished step to the waits of its transaction. Once a step has met a lock, the pauses and the
// further attempts count for that lock.
func (f *flight) noteWaitsOf(step *flight) {
	if step.waits == nil && step.roundTrip < slowStep {
		return
	}
	w, now := f.ownWaits(), time.Now()
	if met := step.ownWaits().reported; met.GetCause() == kvpb.Wait_CAUSE_LOCK && (step.waits.lastFailed || met.Micros == 0) {
		if w.current != nil {
			w.countUntil(step.began)
		}
		w.current, w.lastFailed = met, true
		return
	}
	if longest := step.longestWait(); longest != nil && (w.current == nil || longest.Duration() >= slowStep) {
		w.countUntil(now.Add(-longest.Duration()))
		if len(w.all) > 0 { // Steps run at the same time, and an earlier one has counted up to w.since.
			longest.Lasting(min(longest.Duration(), now.Sub(w.since)))
		}
		w.all.Add(longest)
		w.since, w.lastFailed = now, true
	}
}

// explainWaits returns the error of a request that has waited, with the lock or freeze that has kept it from succeeding.
// A deadline that has passed after such a wait is not the fault of the store that had the last attempt.
func (f *flight) explainWaits(d *kvpb.ErrorDetail) *kvpb.ErrorDetail {
	longest, obstacle := f.longestWait(), "a transaction's lock"
	switch key := f.caller.NameKey(longest.GetKey()); {
	case longest.GetCause() == kvpb.Wait_CAUSE_FREEZE:
		obstacle = "a Redis script that holds back the expiry of its keys"
	case longest.GetCause() != kvpb.Wait_CAUSE_LOCK:
		return d
	case key != "" && d.Reason == kvpb.Reason_REASON_BUSY:
		d = proto.CloneOf(d)
		d.Message = "key " + key + " was locked: " + d.Message
	case key != "":
		obstacle += " on key " + key
	}
	if (d.Reason != kvpb.Reason_REASON_DEADLINE && d.Reason != kvpb.Reason_REASON_DEADLINE_PASSED) || 2*longest.Duration() < time.Since(f.began) {
		return d
	}
	effect := "nothing was written"
	if d.Kind != kvpb.Kind_KIND_REFUSED {
		effect = "its last attempt may have taken effect"
	}
	d = proto.CloneOf(d)
	d.Store = 0
	d.Message = fmt.Sprintf("the time ran out after the request had waited %v for %s; %s", longest.Duration().Round(time.Millisecond), obstacle, effect)
	if last := f.attempts.LastErr; last.GetReason() == kvpb.Reason_REASON_BUSY {
		d.Message += "; its last answer was: " + last.Message
	}
	return d
}

// reportWaits completes the response of a request that has waited.
func (f *flight) reportWaits(r *kvpb.Response) *kvpb.Response {
	if f.waits == nil || f.step != nil {
		return r
	}
	if d := r.GetError(); d != nil && f.caller != nil {
		r = kvpb.ErrorResponse(f.explainWaits(d))
	}
	if f.reportsWork || (f.txn != nil && f.txn.options.ReportsWaits) {
		r.Waited = f.longestWait()
	}
	return r
}
