package etcd

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/net/untrusted"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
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
	// renewing is a third part of it, for the renewals of leases and their streams.
	renewing budget.Share
	// requests and scans bound what is under way to the stores. They are apart, so that no write waits behind lists.
	requests, scans window
	// Only the holder of lock tries its admission again. A call needs callLock first, so a request of a stream waits
	// for at most one call. A renewal needs neither.
	callLock, lock chan struct{}
}

func (s *shares) init(maxInflight int) {
	renewals := semaphore.NewWeighted(int64(max(1, maxInflight/renewingPart)))
	s.requests, s.scans = newWindow(maxInflight, renewals), newWindow(maxScanPages*maxPageKeys, renewals)
	s.callLock, s.lock = make(chan struct{}, 1), make(chan struct{}, 1)
}

// sharesOf returns the shares of a caller that has not been admitted yet. All callers without an etcd have the same.
func (s *Server) sharesOf(ctx context.Context) *shares {
	if namespace, ok := guard.From(ctx).Namespace(); ok && namespace.Etcd {
		return &s.spaces.get(namespace.Name, namespace.ID).shares
	}
	return &s.spaces.strangers
}

// window makes a tenant's surplus requests wait in order of arrival, where the dispatcher would refuse them.
type window struct {
	room *semaphore.Weighted
	size int
	// renewals takes the place of room for the requests of a renewal.
	renewals *semaphore.Weighted
}

func newWindow(size int, renewals *semaphore.Weighted) window {
	return window{semaphore.NewWeighted(int64(size)), size, renewals}
}

func (w window) do(ctx context.Context, weight int, cluster Cluster, r *kvpb.Request) (*kvpb.Response, error) {
	if d := guard.From(ctx).PaceFetch(ctx, valueBytesOf(r)); d != nil {
		return nil, kvpb.Error(d)
	}
	room, n := w.room, int64(min(weight, w.size))
	if dispatch.IsForRenewal(ctx) {
		room, n = w.renewals, 1
	}
	if !room.TryAcquire(n) {
		if err := room.Acquire(ctx, n); err != nil {
			return nil, err
		}
	}
	defer room.Release(n)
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

// valueBytesOf returns the size of the values that a request fetches.
func valueBytesOf(r *kvpb.Request) int {
	return max(0, int(r.GetFetch().GetMaxBytes())-fetchSlackBytes)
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
	for _, lock := range c.locks() {
		if !enter(waiting, lock) {
			return admitted, d
		}
		defer func() { <-lock }()
	}
	for awaitRoom(waiting, held, c.cost()) {
		admitted, d = row.Admit(ctx, s.config.Calls, c)
		if d.GetReason() != kvpb.Reason_REASON_BUSY || !pauseAfter(waiting, d) {
			break
		}
	}
	return admitted, d
}

// awaitRoom waits until a call would fit into its share. Trying its admission instead would charge its rate quota each time.
func awaitRoom(ctx context.Context, held *budget.Budget, of calls.Cost) bool {
	const interval = 5 * time.Millisecond
	for !held.TryAcquireFor(of.Share, of.HeldBytes()) {
		if !pause(ctx, interval) {
			return false
		}
	}
	held.ReleaseFor(of.Share, of.HeldBytes())
	return true
}

func (c call) locks() []chan struct{} {
	switch {
	case c.isRenewal:
		return nil
	case c.ofStream:
		return []chan struct{}{c.shares.lock}
	}
	return []chan struct{}{c.shares.callLock, c.shares.lock}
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

// paceReply charges a response to the quota of bytes. The response waits with its memory, which a refusal releases.
func (s *spaces) paceReply(ctx context.Context, p *pace, size, cost int, mayRefuse bool) (held int, _ error) {
	d := guard.From(ctx).PaceReply(ctx, size, mayRefuse)
	if d == nil {
		return cost, nil
	}
	if cost > 0 {
		s.releaseUnread(p.shares, cost)
	}
	return 0, toEtcd(kvpb.Error(d))
}

// holdsLittle reports whether a tenant's responses, with some further bytes, are too few to cause a shortage.
func (s *spaces) holdsLittle(of *shares, further int) bool {
	return of.unread.Held()+int64(further) <= s.replies.Max/littlePart
}
