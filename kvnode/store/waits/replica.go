package waits

import (
	"cmp"
	"hash/crc32"
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Host is the store's replica, as this package sees it.
type Host interface {
	// CheckLeader returns a refusal unless the replica leads, as far as it can tell without asking the others.
	CheckLeader() *kvpb.ErrorDetail
	// ReadVersion reads a key's current version from the replica's applied state. The callback receives the response
	// in a later turn of the worker.
	ReadVersion(key []byte, done func(got *kvpb.Response))
}

// Request is a router's call. It gets exactly one Respond or Refuse.
type Request interface {
	Respond(response *kvpb.Response)
	Refuse(why *kvpb.ErrorDetail)
	// WaitUntil returns the time at which the request times out, on the store's monotonic clock. That is waitMs from
	// now, or earlier if the request's deadline requires it.
	WaitUntil(waitMs uint32) uint64
	// Gone reports whether the router that sent this request has disconnected.
	Gone() bool
}

// Replica holds the requests that wait for keys of one replica to change.
type Replica struct {
	worker *Worker
	shard  ident.ShardID
	host   Host
	byKey  map[keySum][]*wait
	begun  uint64 // begun counts the requests that have begun to wait here. It gives each request its serial number.
	listed bool   // listed is true while this replica is in Worker.replicas, the list that is checked for timed-out requests.

	// count is the number of waiting requests in byKey. It is atomic because the applier goroutine reads it, to skip
	// reporting changed keys while no request waits.
	count atomic.Int32
}

type wait struct {
	request Request // nil once the Wait is answered
	ask     *kvpb.WaitRequest
	key     keySum
	number  uint64 // the request's serial number, in order of arrival
	untilMs uint64 // when the request times out, on the store's monotonic clock
	bytes   int64
}

// keySum is a hash of a key. The applier reports changed keys by their hashes, so that it need not copy the keys.
type keySum uint32

func sumOf(key []byte) keySum { return keySum(crc32.ChecksumIEEE(key)) }

// NewReplica returns an empty set of waiting requests for a replica that begins to run.
func (w *Worker) NewReplica(shard ident.ShardID, host Host) *Replica {
	return &Replica{worker: w, shard: shard, host: host}
}

// Begin handles a router's request to wait until a key changes. The response is sent later, when the wait ends. If
// the request has Cancel set, Begin ends an earlier wait instead. "bytes" is the request's size in memory.
func (r *Replica) Begin(request Request, ask *kvpb.WaitRequest, bytes int64) {
	if ask.Cancel {
		r.cancel(ask)
		request.Respond(response(false, 0))
		return
	}
	if d := cmp.Or(r.host.CheckLeader(), r.worker.service.checkRoom(r.shard, bytes)); d != nil {
		request.Refuse(d)
		return
	}
	r.begun++
	w := &wait{request: request, ask: ask, key: sumOf(ask.Key), number: r.begun, bytes: bytes}
	w.untilMs = request.WaitUntil(min(ask.WaitMs, maxWaitMs))
	r.register(w)
	r.host.ReadVersion(ask.Key, func(got *kvpb.Response) { r.compareVersion(w, got) })
}

func (r *Replica) cancel(ask *kvpb.WaitRequest) {
	waits := r.byKey[sumOf(ask.Key)]
	if i := slices.IndexFunc(waits, func(w *wait) bool { return w.ask.Id == ask.Id }); i >= 0 {
		r.answer(waits[i], response(false, 0))
	}
}

func (r *Replica) register(w *wait) {
	if r.byKey == nil {
		r.byKey = map[keySum][]*wait{}
	}
	r.byKey[w.key] = append(r.byKey[w.key], w)
	r.count.Add(1)
	r.worker.service.count.Add(1)
	r.worker.service.bytes.Add(w.bytes)
	if !r.listed {
		r.listed = true
		r.worker.replicas = append(r.worker.replicas, r)
	}
}

// compareVersion answers a newly registered Wait request if its key has already changed. The given response holds the
// key's current version.
func (r *Replica) compareVersion(w *wait, got *kvpb.Response) {
	switch version := got.GetGet().GetVersion(); {
	case w.request == nil:
	case got.GetError() != nil:
		r.answer(w, got)
	case version != w.ask.Version:
		r.answer(w, response(true, version))
	}
}

// Any reports whether a request is waiting for a key to change. The applier must call Any after it commits each batch
// of writes. If a request is waiting, the applier must pass the changed keys to the worker, which calls Wake.
func (r *Replica) Any() bool { return r.count.Load() > 0 }

// Write is the change of one key. It keeps no reference to the key's bytes.
type Write struct {
	key     keySum
	version uint64
}

// WriteOf describes the change of a key, so that Wake can answer the requests waiting for that key. Pass the key's
// new version, or zero if the key was deleted.
func WriteOf(key []byte, version uint64) Write { return Write{sumOf(key), version} }

// Wake answers the requests that wait for any of the written keys. The writes must be listed oldest first.
func (r *Replica) Wake(writes []Write) {
	// A key may have been written several times, but each waiting request is answered only once. Start with the
	// newest write, so that the answer has the newest version.
	for _, write := range slices.Backward(writes) {
		for _, w := range slices.Clone(r.byKey[write.key]) {
			r.answer(w, response(true, write.version))
		}
	}
}

func (r *Replica) refuseAll(why *kvpb.ErrorDetail) {
	for _, w := range r.matching(func(*wait) bool { return true }) {
		r.answer(w, kvpb.ErrorResponse(why))
	}
}

// expire answers the waiting requests that have timed out, or whose router has disconnected.
func (r *Replica) expire(nowMs uint64) {
	for _, w := range r.matching(func(w *wait) bool { return w.untilMs <= nowMs || w.request.Gone() }) {
		r.answer(w, response(false, 0))
	}
}

// matching lists the waiting requests for which the callback returns true. It sorts them by arrival, because Go's
// random map order would make simulations unrepeatable.
func (r *Replica) matching(match func(*wait) bool) (found []*wait) {
	for _, waits := range r.byKey {
		for _, w := range waits {
			if match(w) {
				found = append(found, w)
			}
		}
	}
	slices.SortFunc(found, func(a, b *wait) int { return cmp.Compare(a.number, b.number) })
	return found
}

// answer removes and answers a registered Wait.
func (r *Replica) answer(w *wait, with *kvpb.Response) {
	r.byKey[w.key] = slices.DeleteFunc(r.byKey[w.key], func(other *wait) bool { return other == w })
	if len(r.byKey[w.key]) == 0 {
		delete(r.byKey, w.key)
	}
	r.count.Add(-1)
	r.worker.service.count.Add(-1)
	r.worker.service.bytes.Add(-w.bytes)
	request := w.request
	w.request = nil
	request.Respond(with)
}

func response(changed bool, version uint64) *kvpb.Response {
	return &kvpb.Response{Answer: &kvpb.Response_Wait{Wait: &kvpb.WaitResponse{Changed: changed, Version: version}}}
}
