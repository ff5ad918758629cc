package store

import (
	"errors"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

// Reads of collections add no entry to the log. There are four kinds:
//
//	a Get with an op  a reader goroutine runs the op, and returns its reply (C7)
//	a Fetch with ops  the same for several keys, which are read atomically (txn_reads.go)
//	a PinGet          the same on a pin (C22)
//	FetchNodes        a reader goroutine returns stored parts of the collection, and the router runs the op (C14)
//
// All but PinGet check that the replica still leads, and wait for locks, like any get.

// readsCollection reports whether the request reads a collection. Such a request is a Get with an op, or a
// FetchNodes, which asks for the collection's stored parts.
func (r *Request) readsCollection() bool {
	switch call := r.Call.Call.(type) {
	case *kvpb.Request_Get:
		return len(call.Get.GetOp()) > 0
	case *kvpb.Request_FetchNodes:
		return true
	}
	return false
}

// checkOp refuses an op that is not allowed in a read request. Only a FetchNodes request may carry an op that writes.
// The store discards that op's writes, and runs it only to learn which parts of the collection the router needs.
func (h *replicaHandle) checkOp(encoded []byte, mayWrite bool) *kvpb.ErrorDetail {
	if len(encoded) > 0 && !mayWrite && collection.CodeOf(encoded).Writes() {
		return refused(kvpb.Reason_REASON_INVALID_ARGUMENT, h.shard, "%v writes, so it cannot be part of a get", collection.CodeOf(encoded))
	}
	return nil
}

// checkCollectionRead refuses a read of a collection whose op is not allowed, or whose key is not in the shard.
func (h *replicaHandle) checkCollectionRead(r *Request) *kvpb.ErrorDetail {
	key, op := r.Call.GetGet().GetKey(), r.Call.GetGet().GetOp()
	fetch := r.Call.GetFetchNodes()
	if fetch != nil {
		key, op = fetch.Key, fetch.Op
	}
	if d := h.checkOp(op, fetch != nil); d != nil {
		return d
	}
	return h.checkHash(key)
}

// serveCollection answers a FetchNodes, or a Get with an op. It runs on a reader.
func (r *Request) serveCollection() {
	var err error
	if fetch := r.Call.GetFetchNodes(); fetch != nil {
		r.found, err = r.fetchNodes(fetch)
	} else {
		r.found, err = r.getWithOp(r.Call.GetGet())
	}
	r.finishRead(err)
}

// finishRead answers the read with r.found, or with the given error.
//
// The exception is errLong, which means that the read needs a large part of a collection. finishRead then sets r.long
// and requeues the read, so that quick reads can run first.
func (r *Request) finishRead(err error) {
	if errors.Is(err, errLong) {
		r.found, r.long = nil, true
		r.releaseReservation()
		// Queue the read to run again. Do not release r.read.View, because the second run needs it.
		r.store.readers.jobs.post(r)
		return
	}
	defer r.read.View.Release()
	if err != nil {
		r.found = r.failedRead(err)
	}
	finishReads([]*Request{r})
}

func (r *Request) getWithOp(get *kvpb.GetRequest) (*kvpb.Response, error) {
	if isOfLongRead(get) {
		return r.readLong(get)
	}
	got := &kvpb.GetResponse{}
	err := r.readKey(get.Key, func(k *keyReader) error {
		r.noteExpiry(get.Key, &k.record, r.at)
		_, err := r.reply(k, get.Op, got)
		return err
	})
	if err == nil && !r.reserveReply(len(got.Value)) {
		err = errReplyBudgetFull
	}
	return &kvpb.Response{Answer: &kvpb.Response_Get{Get: got}}, err
}

// malformedOp is the error for an op that cannot be parsed. The router is to blame for it, not the store.
type malformedOp struct{ error }

// reply runs a read-only op, and stores its reply in the GetResponse. It returns how much work the op has done.
func (r *Request) reply(k *keyReader, encoded []byte, got *kvpb.GetResponse) (work int, err error) {
	op, err := collection.ParseOp(encoded)
	if err != nil {
		return 0, malformedOp{err}
	}
	k.short = r.pin == nil
	result, err := k.run(&op, encoded, k, r.at.leader)
	if err != nil {
		return 0, err
	}
	r.countOp(result.Work)
	if result.Long {
		return 0, kvpb.Error(write.ResultNotKept())
	}
	got.Reset()
	if k.exists {
		r.describe(&k.record, got)
	}
	got.IsReply, got.Value, got.Length = true, result.Reply, uint64(len(result.Reply))
	return result.Work, nil
}

// readPinGet runs a get or a read-only op against a pin. A key counts as expired if it had expired when the
// pin was taken. The method runs on a reader goroutine.
func (r *Request) readPinGet() {
	get, got := r.Call.GetPinGet().Get, &kvpb.GetResponse{}
	r.at = readTime{shard: r.pin.TimeMs(), leader: r.pin.TimeMs()}
	k := keyReader{key: get.Key, long: true, meter: opMeter{request: r}}
	var err error
	if len(get.Op) > 0 {
		err = k.readFixedView(r.pin.FixedView(), r.at, func(k *keyReader) error {
			_, err := r.reply(k, get.Op, got)
			return err
		})
	} else {
		k.get = r.pin.FixedView().Get
		if err = k.readHead(r.at); k.exists {
			err = r.answerGet(&k.record, &k, got)
		}
	}
	if errors.Is(err, errReplyBudgetFull) {
		r.awaitReservation()
		return
	}
	r.releaseView()
	if err != nil {
		r.respond(r.failedRead(err))
		return
	}
	r.respond(&kvpb.Response{Answer: &kvpb.Response_PinGet{PinGet: got}})
}

// failedRead returns the response for a read that has ended with an error. If the read must wait and retry, the
// result is a placeholder: expiryPending to wait until a key's expiry is committed, or reservationPending to wait for
// memory. A get that has yet to read the chunks of a string results in chunksPending.
func (r *Request) failedRead(err error) *kvpb.Response {
	switch {
	case errors.Is(err, errUndecided):
		return expiryPending
	case errors.Is(err, errReplyBudgetFull):
		return reservationPending
	case errors.Is(err, errNeedsChunks):
		return chunksPending
	case errors.As(err, new(malformedOp)):
		return kvpb.ErrorResponse(refused(kvpb.Reason_REASON_INVALID_ARGUMENT, r.shard(), "the op is not valid: %v", err))
	}
	if d := kvpb.DetailOf(err); d != nil {
		d.Shard = uint64(r.shard())
		return kvpb.ErrorResponse(d)
	}
	return kvpb.ErrorResponse(readFault(r, err))
}
