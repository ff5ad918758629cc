package dispatch

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// admission limits the router's requests in flight. Further requests get BUSY at once, and the router does not retry
// them. Without the limit, an overloaded router would miss the deadlines of all requests.
//
// Slow stores are handled separately: backend.Config.MaxQueueDelay rejects only the requests for the slow store.
type admission struct {
	requests, bytes budget.Budget
	waiting         budget.Budget // counts the requests that wait, as in a backoff or for a quota
	renewals        budget.Budget // counts the renewals that pass the other limits (renewal.go)
	shares          shares
	keyWaits        budget.Shared // bounds the memory of requests that wait for a key to change (StartWait)
	queueOf         func(context.Context) *budget.Budget
	rejected        *prometheus.CounterVec
}

// Cause names the limit that rejected a request. It is a metric label.
type Cause string

// These causes of rejection stand for limits that are enforced outside this package, by the router's listeners.
const (
	CauseUnreadResponses Cause = "answers"
	CauseConnections     Cause = "connections"
	CauseReceiving       Cause = "receiving"
	CauseWatches         Cause = "watches"
)

// These causes name the limits that this package enforces.
const (
	causeRequests    Cause = "requests"
	causeBytes       Cause = "bytes"
	causeQueueDelay  Cause = "queue_delay"
	causeWaiting     Cause = "waiting"
	causeLargeWrites Cause = "large_writes"
	causeKeyWaits    Cause = "key_waits"
)

// acquire admits or rejects a request. For an admitted request, the caller must later call a.release.
func (a *admission) acquire(bytes int, largeWrite bool) *kvpb.ErrorDetail {
	if full := a.tryAcquire(bytes, largeWrite); full != "" {
		return a.refuse(full, largeWrite)
	}
	return nil
}

// tryAcquire returns the limit that has no room, or "" if it has admitted the request.
func (a *admission) tryAcquire(bytes int, largeWrite bool) (full Cause) {
	if !a.requests.TryAcquire(1) {
		return causeRequests
	}
	if !a.acquireBytes(bytes, largeWrite) {
		a.requests.Release(1)
		return causeBytes
	}
	return ""
}

func (a *admission) refuse(full Cause, largeWrite bool) *kvpb.ErrorDetail {
	if full == causeRequests {
		return a.reject(causeRequests, retryMS, "this router has %d requests in flight, its maximum: send less at once", a.requests.Max)
	}
	if largeWrite {
		return a.reject(causeBytes, largeRetryMS, "requests in flight on this router leave no room for a large write in %d MiB, its maximum%s: send less at once",
			a.bytes.Limit()>>20, a.bytes.Explain())
	}
	return a.reject(causeBytes, retryMS, "requests in flight on this router use %d MiB, its maximum%s: send less at once",
		a.bytes.Limit()>>20, a.bytes.Explain())
}

// acquireBytes charges the bytes of a request to the budget a.bytes, and reports whether they fit. Large writes may
// not use the last part of that budget, which stays available for small requests. A request that exceeds the whole
// budget is admitted when no other request is in flight.
func (a *admission) acquireBytes(bytes int, largeWrite bool) bool {
	if largeWrite {
		return a.bytes.TryAcquireSparing(bytes) || a.bytes.TryAcquireAlone(bytes)
	}
	return a.bytes.TryAcquire(bytes) || a.bytes.TryAcquireAlone(bytes)
}

// force admits a request beyond the limits.
func (a *admission) force(bytes int) {
	a.requests.ForceAcquire(1)
	a.bytes.ForceAcquire(bytes)
}

func (a *admission) release(bytes int) {
	a.requests.Release(1)
	a.bytes.Release(bytes)
}

// beginWait counts a request as waiting, for example before a backoff. It returns BUSY if too many requests are
// waiting already. This keeps the requests for an unavailable shard from crowding out all others.
//
// Waiting requests may take 7/8 of the router's limit on requests in flight. They may also take only 7/8 of their
// listener's queue.
//
// If "must" is true, the request is never refused. Callers set it for a write with an unknown outcome, and for a
// request that releases locks or evicts keys.
func (a *admission) beginWait(ctx context.Context, must bool) *kvpb.ErrorDetail {
	if a.tryBeginWait(ctx, must) {
		return nil
	}
	return a.reject(causeWaiting, SlowRetryMS, "too many requests wait for a quota, or for shards that do not answer: send less at once")
}

func (a *admission) tryBeginWait(ctx context.Context, must bool) bool {
	if !join(&a.waiting, must) {
		return false
	}
	if queue := a.queueOf(ctx); queue != nil && !join(queue, must) {
		a.waiting.Release(1)
		return false
	}
	return true
}

// joinWaiting is [admission.beginWait] for a flight, which may wait in its tenant's share.
func (f *flight) joinWaiting(must bool) *kvpb.ErrorDetail {
	a := &f.dispatcher.admission
	if a.tryBeginWait(f.ctx, must) {
		return nil
	}
	return a.beginWait(f.ctx, f.takeShare())
}

// endWait stops counting a request towards the limit on waiting requests. Call it once for each successful beginWait.
func (a *admission) endWait(ctx context.Context) {
	a.waiting.Release(1)
	if queue := a.queueOf(ctx); queue != nil {
		queue.Release(1)
	}
}

func join(waiting *budget.Budget, must bool) bool {
	if must {
		waiting.ForceAcquire(1)
		return true
	}
	return waiting.TryAcquireSparing(1)
}

// reject counts a rejection and returns its error.
func (a *admission) reject(cause Cause, retryAfterMS uint32, format string, args ...any) *kvpb.ErrorDetail {
	a.count(cause)
	d := kvpb.Detail(kvpb.Reason_REASON_BUSY, format, args...)
	d.RetryAfterMs = retryAfterMS
	return d
}

func (a *admission) count(cause Cause) { a.rejected.WithLabelValues(string(cause)).Inc() }
