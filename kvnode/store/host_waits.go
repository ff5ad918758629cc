package store

import (
	"github.com/miruvor/miruvor/kvnode/store/waits"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Origin is an optional interface of Request.Context. Gone reports that the request's sender no longer wants a
// response.
type Origin interface{ Gone() bool }

func (q requestHost) Gone() bool {
	origin, known := q.request.Context.(Origin)
	return known && origin.Gone()
}

// ReadVersion reads a key's version on behalf of a request that waits for the key to change. The read gets its own
// Request, because a write may complete the waiting request while the read is still running.
func (rh *replicaHost) ReadVersion(key []byte, done func(*kvpb.Response)) {
	w, h := rh.worker, rh.replica
	get, now := &kvpb.GetRequest{Key: key, OmitValue: true}, h.time.Load()
	w.retainView(&Request{
		Call:    &kvpb.Request{Target: &kvpb.Target{Shard: uint64(h.shard)}, Call: &kvpb.Request_Get{Get: get}},
		Respond: func(_ *Request, got *kvpb.Response) { w.inbox.post(callback(func() { done(got) })) },
		store:   w.store, replica: h, at: readTime{shard: now, leader: now},
	})
}

// reportWrites sends the worker the keys that the last commit has written. It does so only if requests are waiting
// for a key of this replica to change.
func (a *applier) reportWrites(h *replicaHandle) {
	if !h.waits.Any() {
		return
	}
	e := keysWritten{replica: h}
	for key, version := range h.machine.Written() {
		e.writes = append(e.writes, waits.WriteOf(key, version))
	}
	if len(e.writes) > 0 {
		a.worker.inbox.post(e)
	}
}

// keysWritten is an event that tells the worker which keys the applier has just written, oldest write first. The
// worker then wakes the requests that wait for those keys.
type keysWritten struct {
	replica *replicaHandle
	writes  []waits.Write
}

func (e keysWritten) handle(*worker) { e.replica.waits.Wake(e.writes) }
