package etcd

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/net/untrusted"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// shares holds one etcd's parts of what all tenants of a router use. They belong to the namespace and not to the user,
// so further users gain a tenant nothing. The memory of the caches, the watches and the connections is divided elsewhere.
type shares struct {
	// receiving is the part of gRPC's open calls and arriving messages.
	receiving untrusted.Shares
	// These are the parts of gateway.bodies, calls.Runner.Held and Config.UnreadResponses.
	bodies, held, unread budget.Share
	// waiting is a second part of calls.Runner.Held, for the calls that have yet to be admitted.
	waiting budget.Share
	// requests and scans bound what is under way to the stores. They are apart, so that no write waits behind lists.
	requests, scans window
	// Only the holder of lock tries its admission again. A call needs callLock first, so a request of a stream waits
	// for at most one call, and a flood of calls lets no lease expire.
	callLock, lock chan struct{}
}

func (s *shares) init(maxInflight int) {
	s.requests, s.scans = newWindow(max(1, maxInflight/inflightPart)), newWindow(maxScanPages*maxPageKeys)
	s.callLock, s.lock = make(chan struct{}, 1), make(chan struct{}, 1)
}

// sharesOf returns the shares of a caller that has not been admitted yet. All callers without an etcd have the same.
func (s *Server) sharesOf(ctx context.Context) *shares {
	if namespace, ok := guard.From(ctx).Namespace(); ok && namespace.Etcd {
		return &s.spaces.get(namespace.Name, namespace.ID).shares
	}
	return &s.spaces.strangers
}

// window makes a tenant's surplus requests wait in order of arrival, where the dispatcher would refuse those of all tenants.
type window struct {
	room *semaphore.Weighted
	size int
}

func newWindow(size int) window { return window{semaphore.NewWeighted(int64(size)), size} }

func (w window) do(ctx context.Context, weight int, cluster Cluster, r *kvpb.Request) (*kvpb.Response, error) {
	n := int64(min(weight, w.size))
	if !w.room.TryAcquire(n) {
		if err := w.room.Acquire(ctx, n); err != nil {
			return nil, err
		}
	}
	defer w.room.Release(n)
	response, err := cluster.Do(ctx, r)
	if err == nil || !isShed(err) {
		return response, err
	}
	waiting, cancel := withPatience(ctx)
	defer cancel()
	for isShed(err) && pauseAfter(waiting, kvpb.DetailOf(err)) {
		response, err = cluster.Do(ctx, r)
	}
	return response, err
}

// isShed reports whether an overload has refused a request without any effect. The clients of other protocols send it
// again. Those of etcd do not, and the overload may be another tenant's, so the request is repeated within its window.
func isShed(err error) bool {
	d := kvpb.DetailOf(err)
	return d.GetReason() == kvpb.Reason_REASON_BUSY && d.Kind != kvpb.Kind_KIND_UNKNOWN
}

// withPatience bounds the wait after a refusal, so that the call has time left for its work.
func withPatience(ctx context.Context) (context.Context, context.CancelFunc) {
	patience := busyPatience
	if deadline, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(deadline)/2)
	}
	return context.WithTimeout(ctx, patience)
}

func pauseAfter(ctx context.Context, refusal *kvpb.ErrorDetail) bool {
	return pause(ctx, time.Duration(max(1, refusal.RetryAfterMs))*time.Millisecond)
}

// do sends a request that moves about so many bytes.
func (s *space) do(ctx context.Context, r *kvpb.Request, bytes int) (*kvpb.Response, error) {
	return s.requests.do(ctx, 1+bytes/inflightBytes, s.cluster, r)
}

// admitInTurn repeats the admission of a call that is over a rate quota or its share of memory. etcd's clients do not
// retry "too many requests", so without this wait a quota would fail their calls where it slows down those of other protocols.
func (s *Server) admitInTurn(ctx context.Context, row calls.Row[call], c call, d *kvpb.ErrorDetail) (admitted calls.Call, _ *kvpb.ErrorDetail) {
	held, cost := s.config.Calls.Held, budget.Cost(c.bytes)
	if c.shares.waiting.Held()+int64(cost) > held.Max/waitingPart || !held.TryAcquireFor(&c.shares.waiting, cost) {
		return admitted, d
	}
	defer held.ReleaseFor(&c.shares.waiting, cost)
	waiting, cancel := withPatience(ctx)
	defer cancel()
	if !c.ofStream {
		if !enter(waiting, c.shares.callLock) {
			return admitted, d
		}
		defer func() { <-c.shares.callLock }()
	}
	if !enter(waiting, c.shares.lock) {
		return admitted, d
	}
	defer func() { <-c.shares.lock }()
	for {
		admitted, d = row.Admit(ctx, s.config.Calls, c)
		if d.GetReason() != kvpb.Reason_REASON_BUSY || !pauseAfter(waiting, d) {
			return admitted, d
		}
	}
}

// acquireUnread acquires memory for a response, within the tenant's share. Others can overdraw the budget with responses
// that cannot be refused, so a tenant that holds little gets the memory even then.
func (s *spaces) acquireUnread(of *shares, bytes int) bool {
	switch {
	case s.replies.TryAcquireFor(&of.unread, bytes):
	case s.holdsLittle(of, bytes):
		s.replies.ForceAcquireFor(&of.unread, bytes)
	default:
		return false
	}
	return true
}

func (s *spaces) releaseUnread(of *shares, bytes int) { s.replies.ReleaseFor(&of.unread, bytes) }

// holdsLittle reports whether a tenant's responses, with some further bytes, are too few to cause a shortage.
func (s *spaces) holdsLittle(of *shares, further int) bool {
	return of.unread.Held()+int64(further) <= s.replies.Max/littlePart
}
