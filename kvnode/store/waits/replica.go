package waits

import (
	"cmp"
	"hash/crc32"
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Host is the replica at which requests wait.
type Host interface {
	// CheckLeader returns a refusal unless the replica leads, as far as it can tell without asking the others.
	CheckLeader() *kvpb.ErrorDetail
	// ReadVersion gets a key, without its value, from the applied state. The callback receives the response in a
	// later turn of the worker.
	ReadVersion(key []byte, done func(got *kvpb.Response))
}

// Request is a router's call. It gets exactly one Respond or Refuse.
type Request interface {
	Respond(response *kvpb.Response)
	Refuse(why *kvpb.ErrorDetail)
	// WaitUntil returns the time, by Config.Elapsed, at which a wait of the given length ends if it starts now. The
	// request's deadline may shorten the wait.
	WaitUntil(waitMs uint32) uint64
	// Gone reports whether the router has disconnected.
	Gone() bool
}

// Replica holds the Waits for the keys of one replica.
type Replica struct {
	worker *Worker
	shard  ident.ShardID
	host   Host
	byKey  map[keySum][]*wait
	begun  uint64 // counts the Waits, to number them
	listed bool   // listed is set while this replica is in Worker.replicas.

	// count is the number of Waits in byKey. The applier reads it.
	count atomic.Int32
}

type wait struct {
	request Request // nil once the Wait is answered
	ask     *kvpb.WaitRequest
	key     keySum
	number  uint64 // numbers the Waits in the order of their arrival
	untilMs uint64 // when the Wait times out, by Config.Elapsed
	bytes   int64
}

// keySum is a hash of a key. Using it saves the applier from copying the keys of a batch.
type keySum uint32

func sumOf(key []byte) keySum { return keySum(crc32.ChecksumIEEE(key)) }

// NewReplica returns the state for a replica that begins to run.
func (w *Worker) NewReplica(shard ident.ShardID, host Host) *Replica {
	return &Replica{worker: w, shard: shard, host: host}
}

// Begin registers a Wait request, or cancels an earlier Wait. The argument bytes is the memory that the request
// takes.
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

// compareVersion answers a Wait whose key had changed before the Wait was registered.
func (r *Replica) compareVersion(w *wait, got *kvpb.Response) {
	switch version := got.GetGet().GetVersion(); {
	case w.request == nil:
	case got.GetError() != nil:
		r.answer(w, got)
	case version != w.ask.Version:
		r.answer(w, response(true, version))
	}
}

// Any reports whether a Wait is registered. The applier must call Any after committing a batch. If the result is
// true, the applier must have the worker call Wake.
func (r *Replica) Any() bool { return r.count.Load() > 0 }

// Write is the change of one key. It keeps no reference to the key's bytes.
type Write struct {
	key     keySum
	version uint64
}

// WriteOf describes a change. The version is zero for a removal.
func WriteOf(key []byte, version uint64) Write { return Write{sumOf(key), version} }

// Wake answers the Waits for the keys of a batch, whose writes are listed oldest first.
func (r *Replica) Wake(writes []Write) {
	// Go from the newest write to the oldest, so that a Wait learns the newest version of its key.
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

// expire ends the Waits whose time is over or whose router has disconnected.
func (r *Replica) expire(nowMs uint64) {
	for _, w := range r.matching(func(w *wait) bool { return w.untilMs <= nowMs || w.request.Gone() }) {
		r.answer(w, response(false, 0))
	}
}

// matching lists the Waits for which the callback returns true. They are sorted by arrival, because map order would
// make simulated runs nondeterministic.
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
