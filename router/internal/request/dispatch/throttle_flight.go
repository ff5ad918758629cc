package dispatch

import (
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

const causeCostlyWrites Cause = "costly_writes"

// attemptWithPermit makes the first attempt of an admitted flight, once the throttle lets it pass.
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
	go func() { // the flight now belongs to another goroutine
		if d := f.awaitPermit(at); d != nil {
			f.fail(d)
			return
		}
		f.attemptWithRoom()
	}()
}

// newPermit returns the flight's permit for the throttle, or nil if the flight bypasses the throttle.
//
// A write whose earlier attempt has an unknown outcome bypasses the throttle. So does a write that the router makes
// for a job, unless the job has marked the write as costly. Otherwise one commit of hundreds of cheap jobs would look
// costly.
func (f *flight) newPermit() *permit {
	if !f.attempts.Writes() || f.attempts.Doubt != nil {
		return nil
	}
	targets := appendTargets(nil, f.req)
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

// awaitPermit waits until the throttle lets the write start, or returns the refusal. It may also return nil
// because the client has gone, which the attempt then notices.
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
			"the last such write to this key kept shard %d busy for %v, and costly writes of the shard or of user %s fill the next %v: "+
				"send fewer, or keep less in one key", x.shard, x.reserved.Round(time.Millisecond), x.user, wait.Round(time.Millisecond))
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

// awaitWindow waits until the write's subject (its user, op and key) may have another write in flight. Admission
// counts the flight as a waiting request, because the earlier writes may be stuck on a shard that is down.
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

// returnPermit tells the throttle that the flight has ended, if the flight has a permit. r is nil if the flight ended
// because its shard was replaced.
func (f *flight) returnPermit(r *kvpb.Response) {
	if f.permit != nil {
		f.dispatcher.throttle.leave(f.permit, time.Now(), f.cost.work, r != nil && r.GetError() == nil)
	}
}

// cost sums the work and the created bytes that stores have reported for the attempts of a request.
type cost struct{ work, createdBytes int }

// take adds a response's reported cost to c. It then clears those fields of the response, because they are not meant
// for clients.
func (c *cost) take(r *kvpb.Response) {
	c.work += int(r.Work)
	c.createdBytes += int(r.CreatedBytes)
	r.Work, r.CreatedBytes = 0, 0
}

func (c cost) charge(to *guard.Caller) {
	if c == (cost{}) {
		return
	}
	to.ChargeWork(c.work)
	to.ChargeResponse(c.createdBytes)
}
