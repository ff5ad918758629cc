package store

import (
	"cmp"
	"hash/crc32"
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// replicaWaits holds the Waits at a leader: requests that are answered once a key has changed (C19).
//
// A router sends one after a blocking command has found nothing, with the version that it saw. A
// write may have come in between, or may be applied right now. None is missed, because each side
// publishes before it looks:
//
//	worker   registers the Wait, then has a reader compare the key's version
//	applier  commits a batch, then reports its keys if any Wait is registered
//
// A Wait consumes nothing, and the router tries again whatever it answers. So an answer too many
// is harmless, and a Wait needs no read round, no lock and no log entry. It does not wake a
// quiesced group. It ends after its time, when its router cancels it or disconnects, and when the
// replica stops serving pages of changes, which are held in the same way.
type replicaWaits struct {
	// Owned by the worker.
	byKey  map[keySum][]*keyWait
	listed bool // in workerWaits.replicas

	// count is the number of Waits in byKey, for the applier.
	count atomic.Int32
}

// workerWaits registers and answers the Waits of one worker's shards.
type workerWaits struct {
	feature
	replicas []*replicaHandle // those with Waits, and some that had them
	begun    uint64
}

// keyWait is one registered Wait.
type keyWait struct {
	request *Request // nil once it is answered
	key     keySum
	number  uint64 // in the order of arrival
	untilMs uint64 // in the store's Elapsed
	bytes   int64
}

// keySum stands for a key, so that the applier need not copy the keys of a batch.
type keySum uint32

func sumOf(key []byte) keySum { return keySum(crc32.ChecksumIEEE(key)) }

// Origin is a Request.Context that knows whether its submitter still wants a response.
type Origin interface{ Gone() bool }

// begin takes an admitted Wait.
func (ww *workerWaits) begin(h *replicaHandle, r *Request, now uint64) {
	ask := r.Call.GetWait()
	if ask.Cancel {
		ww.cancel(h, r)
		return
	}
	if d := cmp.Or(ww.worker.checkServesPages(h), ww.store.checkRoomForWait(r)); d != nil {
		r.refuse(d)
		return
	}
	duration := uint64(min(ask.WaitMs, maxWaitMs))
	if r.deadline > 0 {
		duration = min(duration, (r.deadline-now)/2)
	}
	ww.begun++
	wait := &keyWait{request: r, key: sumOf(ask.Key), number: ww.begun, untilMs: now + duration, bytes: r.bytes}
	// It has its own bound, and must not keep other requests out.
	ww.store.inFlight.Add(-r.bytes)
	r.bytes = 0
	ww.register(h, wait)
	ww.compareVersion(h, wait)
}

// checkRoomForWait gives Waits a quarter of the memory that other requests have.
func (s *Store) checkRoomForWait(r *Request) *kvpb.ErrorDetail {
	if limit := s.config.MaxInFlightBytes / 4; s.waitBytes.Load()+r.bytes > limit {
		return busy(r.shard(), 500, "blocked commands wait for %d keys on store %v, which takes %d MiB, its maximum",
			s.waitingKeys.Load(), s.config.Store, limit>>20)
	}
	return nil
}

func (ww *workerWaits) register(h *replicaHandle, wait *keyWait) {
	t := &h.waits
	if t.byKey == nil {
		t.byKey = map[keySum][]*keyWait{}
	}
	t.byKey[wait.key] = append(t.byKey[wait.key], wait)
	t.count.Add(1)
	ww.store.waitingKeys.Add(1)
	ww.store.waitBytes.Add(wait.bytes)
	if !t.listed {
		t.listed = true
		ww.replicas = append(ww.replicas, h)
	}
}

// compareVersion has a reader look at the key. That is a get of its own, because a write may answer
// the Wait meanwhile.
func (ww *workerWaits) compareVersion(h *replicaHandle, wait *keyWait) {
	call := wait.request.Call
	get := &kvpb.GetRequest{Key: call.GetWait().Key, OmitValue: true}
	check := &Request{
		Call:    &kvpb.Request{Target: call.Target, Call: &kvpb.Request_Get{Get: get}},
		Respond: func(_ *Request, got *kvpb.Response) { ww.worker.inbox.post(versionRead{h, wait, got}) },
		store:   ww.store, replica: h,
	}
	now := h.time.Load()
	check.at = readTime{shard: now, leader: now}
	ww.worker.retainView(check)
}

// versionRead is the result of compareVersion.
type versionRead struct {
	replica *replicaHandle
	wait    *keyWait
	got     *kvpb.Response
}

func (e versionRead) handle(w *worker) {
	switch version := e.got.GetGet().GetVersion(); {
	case e.wait.request == nil:
	case e.got.GetError() != nil:
		w.waits.answer(e.replica, e.wait, e.got)
	case version != e.wait.request.Call.GetWait().Version:
		w.waits.answer(e.replica, e.wait, waitResponse(true, version))
	}
}

// reportWrites tells the worker of the keys in a batch that has just been committed.
func (a *applier) reportWrites(h *replicaHandle) {
	if h.waits.count.Load() == 0 {
		return
	}
	e := keysWritten{replica: h}
	for key, version := range h.machine.Written() {
		e.writes = append(e.writes, keyWrite{sumOf(key), version})
	}
	if len(e.writes) > 0 {
		a.worker.inbox.post(e)
	}
}

// keysWritten holds the writes of a batch, oldest first.
type keysWritten struct {
	replica *replicaHandle
	writes  []keyWrite
}

type keyWrite struct {
	key     keySum
	version uint64 // zero for a removal
}

// handle goes backwards, so that a Wait learns the newest version of its key.
func (e keysWritten) handle(w *worker) {
	for _, write := range slices.Backward(e.writes) {
		for _, wait := range slices.Clone(e.replica.waits.byKey[write.key]) {
			w.waits.answer(e.replica, wait, waitResponse(true, write.version))
		}
	}
}

// cancel ends the Wait that r names, if it is here, and answers r.
func (ww *workerWaits) cancel(h *replicaHandle, r *Request) {
	ask := r.Call.GetWait()
	waits := h.waits.byKey[sumOf(ask.Key)]
	if i := slices.IndexFunc(waits, func(wait *keyWait) bool { return wait.request.Call.GetWait().Id == ask.Id }); i >= 0 {
		ww.answer(h, waits[i], waitResponse(false, 0))
	}
	r.respond(waitResponse(false, 0))
}

// tick runs at each tick.
func (ww *workerWaits) tick() {
	for _, h := range ww.replicas {
		if d := ww.worker.checkServesPages(h); d != nil {
			ww.refuseAll(h, d)
		} else if ww.worker.ticks%waitTicks == 0 {
			ww.expire(h)
		}
	}
	ww.replicas = slices.DeleteFunc(ww.replicas, func(h *replicaHandle) bool {
		h.waits.listed = len(h.waits.byKey) > 0
		if !h.waits.listed {
			h.waits.byKey = nil // a map does not shrink
		}
		return !h.waits.listed
	})
}

func (ww *workerWaits) refuseAll(h *replicaHandle, why *kvpb.ErrorDetail) {
	for _, wait := range h.waits.matching(func(*keyWait) bool { return true }) {
		ww.answer(h, wait, kvpb.ErrorResponse(why))
	}
}

// expire ends the Waits whose time is over or whose router has disconnected.
func (ww *workerWaits) expire(h *replicaHandle) {
	now := ww.store.config.Raft.Elapsed()
	over := func(wait *keyWait) bool {
		origin, known := wait.request.Context.(Origin)
		return wait.untilMs <= now || known && origin.Gone()
	}
	for _, wait := range h.waits.matching(over) {
		ww.answer(h, wait, waitResponse(false, 0))
	}
}

// matching lists Waits in the order of their arrival, so that a simulation repeats.
func (t *replicaWaits) matching(match func(*keyWait) bool) (found []*keyWait) {
	for _, waits := range t.byKey {
		for _, wait := range waits {
			if match(wait) {
				found = append(found, wait)
			}
		}
	}
	slices.SortFunc(found, func(a, b *keyWait) int { return cmp.Compare(a.number, b.number) })
	return found
}

// close answers the Waits when the store is closed.
func (ww *workerWaits) close() {
	for _, h := range ww.replicas {
		ww.refuseAll(h, ww.store.shuttingDown(h.shard))
	}
}

// answer removes and answers a registered Wait.
func (ww *workerWaits) answer(h *replicaHandle, wait *keyWait, response *kvpb.Response) {
	t := &h.waits
	t.byKey[wait.key] = slices.DeleteFunc(t.byKey[wait.key], func(other *keyWait) bool { return other == wait })
	if len(t.byKey[wait.key]) == 0 {
		delete(t.byKey, wait.key)
	}
	t.count.Add(-1)
	ww.store.waitingKeys.Add(-1)
	ww.store.waitBytes.Add(-wait.bytes)
	r := wait.request
	wait.request = nil
	r.respond(response)
}

func waitResponse(changed bool, version uint64) *kvpb.Response {
	return &kvpb.Response{Answer: &kvpb.Response_Wait{Wait: &kvpb.WaitResponse{Changed: changed, Version: version}}}
}
