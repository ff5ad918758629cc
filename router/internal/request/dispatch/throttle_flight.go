package dispatch

import (
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

const causeCostlyWrites Cause = "costly_writes"

// attemptWithPermit sends a request for the first time. A write that may be expensive for a store must first wait for a
// permit.
func (f *flight) attemptWithPermit() {
	f.permit = f.newPermit()
	if f.permit == nil {
		f.attemptWithRoom()
		return
	}
	at := f.dispatcher.throttle.enter(f.permit, f.began, f.deadline)
	if at == mayStart {
		f.attemptWithRoom()
		return
	}
	go func() { // the new goroutine owns f from here on
		if d := f.awaitPermit(at); d != nil {
			f.fail(d)
			return
		}
		f.attemptWithRoom()
	}()
}

// newPermit returns the request's state for the throttle. It returns nil if the request is exempt.
//
// A write is exempt if an earlier attempt has an unknown outcome. Commits of jobs are normally exempt too, because
// one commit for hundreds of cheap jobs would look expensive. Such a commit is throttled only if f.costlyFor names
// the user to charge.
func (f *flight) newPermit() *permit {
	if !f.entersLog() || f.attempts.Doubt != nil {
		return nil
	}
	targets := appendHinted(f.ctx, appendTargets(nil, f.req), f.req.GetGeneric())
	if len(targets) == 0 {
		return nil
	}
	table := f.dispatcher.cache.Table()
	user, isClient := f.caller.User()
	if !isClient {
		user = f.costlyFor
	}
	if table == nil || user == "" {
		return nil
	}
	for i := range targets {
		targets[i].resolve(user, table)
	}
	return &permit{user: user, targets: targets, groups: uint64(max(1, len(table.Addrs())/replicasPerShard))}
}

// entersLog reports whether the request occupies its shard. That holds for a transaction without writes too,
// unless its keys are fetched (X12).
func (f *flight) entersLog() bool {
	if f.attempts.Writes() {
		return true
	}
	txn := request.TxnOf(f.req)
	return txn != nil && (f.txn == nil || write.HasRanges(txn))
}

// awaitPermit waits until the throttle lets the write start, and returns an error if the throttle refuses it. If the
// client cancels, awaitPermit may return nil early. That is safe, because f.attempt checks for cancellation before it
// sends anything.
func (f *flight) awaitPermit(at place) *kvpb.ErrorDetail {
	t, a, x := f.dispatcher.throttle, &f.dispatcher.admission, f.permit
	if at == inQueue {
		if d := f.awaitWindow(); d != nil {
			return d
		}
		at = t.enter(x, time.Now(), f.deadline)
		return f.awaitPermit(at)
	}
	if at == turnedAway {
		wait := time.Until(x.startAt)
		d := a.reject(causeCostlyWrites, uint32(max(retryMS, (wait-maxFurtherWait).Milliseconds())),
			"the last such write or comparison of this key or range kept shard %d busy for %v, and costly writes of the shard or of user %s fill the next %v: "+
				"send fewer, or keep less in one key or range", x.shard, x.reserved.Round(time.Millisecond), x.user, wait.Round(time.Millisecond))
		d.Shard = uint64(x.shard)
		return d
	}
	if at == inLanes {
		select {
		case <-time.After(time.Until(x.startAt)):
		case <-f.ctx.Done():
		}
		t.endWait(x, time.Now())
	}
	return nil
}

// awaitWindow waits for room in the write's window. The wait can be long if the shard is down, so it counts towards the
// router's limit on waiting requests.
func (f *flight) awaitWindow() *kvpb.ErrorDetail {
	t, a, x := f.dispatcher.throttle, &f.dispatcher.admission, f.permit
	if d := a.beginWait(f.ctx, false); d != nil {
		t.leaveQueue(x)
		return d
	}
	defer a.endWait(f.ctx)
	select {
	case <-x.wake:
		return nil
	case <-f.ctx.Done():
		t.leaveQueue(x)
		return kvpb.Detail(kvpb.Reason_REASON_DEADLINE, "the client canceled the request")
	case <-time.After(time.Until(f.deadline)):
		t.leaveQueue(x)
		return a.reject(causeCostlyWrites, SlowRetryMS,
			"earlier writes to this key were still unanswered at the deadline: they take much work, or shard %d is unavailable", x.targets[0].shard)
	}
}

// returnPermit tells the throttle that the write has ended, unless the write has bypassed the throttle. r is nil if
// the write ended because its shard was replaced, as by a split.
func (f *flight) returnPermit(r *kvpb.Response) {
	if f.permit != nil {
		f.dispatcher.throttle.leave(f.permit, time.Now(), f.cost.work, r != nil && r.GetError() == nil)
	}
}

// cost holds the costs that a request's size does not show. Stores report them, and they are summed over all
// attempts. "work" is the extra bytes that the stores had to process. "createdBytes" is the padding that was added to
// strings, for example by SETRANGE at a high offset.
type cost struct{ work, createdBytes int }

// take adds a response's reported cost to c. It then clears those fields of the response, because they are not meant
// for clients.
func (c *cost) take(r *kvpb.Response) {
	c.work += int(r.Work)
	c.createdBytes += int(r.CreatedBytes)
	r.Work, r.CreatedBytes, r.Waited = 0, 0, nil
}

func (c cost) charge(to *guard.Caller) {
	if c == (cost{}) {
		return
	}
	to.ChargeWork(c.work)
	to.ChargeResponse(c.createdBytes)
}
