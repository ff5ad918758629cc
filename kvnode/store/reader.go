package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/kvnode/iowait"
	"github.com/miruvor/miruvor/kvnode/store/watchdog"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/write"
)

// readers is the pool of goroutines that read from the engine. Once Raft allows a read, the worker takes a reference
// to the replica's data, and queues the read for this pool.
type readers struct {
	jobs  *readQueue
	disk  *iowait.Detector
	spare spareProcessor
	// steps lets the disk watchdog see the progress of each reader goroutine.
	steps []watchdog.Step
}

func (p *readers) run(ctx context.Context, step *watchdog.Step) {
	var batch []*Request
	for p.jobs.signal.wait(ctx) {
		batch = p.runOnce(batch, step)
	}
}

// runOnce serves one batch, and returns the buffer that has held it.
func (p *readers) runOnce(buffer []*Request, step *watchdog.Step) []*Request {
	batch, turn := p.jobs.next(buffer, func(waiting int) int { return p.disk.BatchSize(waiting, maxReadBatch) })
	p.serve(batch, step)
	p.jobs.end(turn)
	return batch
}

// serve answers reads. Adjacent gets of one space share an engine call. Reads past their
// deadline are refused, because serving them would make later reads late too.
func (p *readers) serve(batch []*Request, step *watchdog.Step) {
	defer step.End()
	for together := firstMultiGet; len(batch) > 0; {
		n := 1
		step.Begin()
		batch[0].reader = step
		// Reset the size of the reply. This read may be a retry, which builds its reply again from the start.
		batch[0].reservation.used = 0
		switch {
		case batch[0].late():
			batch[0].releaseView()
			batch[0].refuse(refused(kvpb.Reason_REASON_DEADLINE, batch[0].shard(),
				"the deadline passed while the request waited for a reader of store %v", batch[0].store.config.Store))
		case !batch[0].isRead():
			p.disk.Measure(batch[0].measureWrite)
		case batch[0].pin != nil && batch[0].Call.GetPinGet() != nil:
			p.disk.Measure(batch[0].readPinGet)
		case batch[0].pin != nil:
			p.disk.Measure(batch[0].readPinPage)
		case batch[0].page != nil:
			p.disk.Measure(batch[0].readFeedPage)
		case batch[0].merged != nil:
			p.disk.Measure(batch[0].serveMergedPage)
		case batch[0].txnRead != nil:
			p.disk.Measure(batch[0].serveTxnRead)
		case batch[0].readsCollection():
			p.disk.Measure(batch[0].serveCollection)
		case batch[0].Call.GetCounters() != nil:
			p.disk.Measure(batch[0].readCounters)
		case batch[0].isPage():
			p.disk.Measure(batch[0].scanPage)
		default:
			for n < min(len(batch), together) && sameSpace(batch[0], batch[n]) {
				n++
			}
			bytes := p.getMany(batch[:n])
			if bytes > n*largeValueBytes {
				together = firstMultiGet
			} else {
				together = maxReadBatch
			}
		}
		batch = batch[n:]
	}
}

func sameSpace(a, b *Request) bool {
	get, isGet := b.Call.Call.(*kvpb.Request_Get)
	return isGet && len(get.Get.GetOp()) == 0 && a.read.View == b.read.View
}

// getMany answers a batch of gets, and returns how many bytes it has read. If the engine cannot read some keys, only
// the gets for those keys fail.
func (p *readers) getMany(batch []*Request) (bytes int) {
	view := batch[0].read.View
	engineKeys := make([][]byte, len(batch))
	named := make([]byte, 0, 32*len(batch)) // one buffer for all keys
	for i, r := range batch {
		begin := len(named)
		named = keys.AppendData(named, r.Call.GetGet().Key)
		engineKeys[i] = named[begin:]
	}
	var err error
	p.disk.Measure(func() {
		err = view.GetMany(engineKeys, func(i int, value []byte, ok bool) {
			bytes += len(value)
			batch[i].found = batch[i].get(value, ok)
		})
	})
	for _, r := range batch {
		switch r.found {
		case nil:
			r.found = kvpb.ErrorResponse(readFault(r, err))
		case chunksPending:
			r.reader = batch[0].reader
			p.disk.Measure(r.getChunked)
			bytes += len(r.found.GetGet().GetValue())
		}
	}
	finishReads(batch)
	for range batch {
		view.Release()
	}
	return bytes
}

// get builds the response to a get. If the read is not complete, it returns a placeholder of [Request.failedRead].
func (r *Request) get(value []byte, ok bool) *kvpb.Response {
	// One allocation for the response and its parts.
	var a struct {
		response kvpb.Response
		oneof    kvpb.Response_Get
		get      kvpb.GetResponse
	}
	a.oneof.Get, a.response.Answer = &a.get, &a.oneof
	ask := r.Call.GetGet()
	if ask.WithHead {
		r.addShardState(&a.get)
	}
	if !ok {
		return &a.response
	}
	r.countValue(value)
	record, err := keys.ParseRecord(value)
	if err == nil {
		err = r.answerGet(&record, nil, &a.get)
	}
	if err != nil {
		return r.failedRead(err)
	}
	return &a.response
}

// answerGet fills in the response to a get whose key has a record, which may have expired.
func (r *Request) answerGet(record *keys.Record, chunks collection.Nodes, response *kvpb.GetResponse) error {
	ask := cmp.Or(r.Call.GetGet(), r.Call.GetPinGet().GetGet())
	r.noteExpiry(ask.Key, record, r.at)
	switch err := r.at.check(ask.Key, record); {
	case err != nil:
		return err
	case record.Expired(r.at.shard):
		return nil
	case record.IsCollection() && !ask.OmitValue && !ask.WithTypes && !ask.WithHead:
		return kvpb.Error(write.NoValue(kvpb.ValueType(record.Type)))
	}
	return r.fill(record, chunks, response, ask)
}

// addShardState puts the leader's time and the shard's feature level into the response. A router needs both to run
// ops on collections itself.
func (r *Request) addShardState(response *kvpb.GetResponse) {
	response.NowMs, response.Level = r.at.leader, uint32(r.replica.level.load())
}

// fill copies a record into the response to a get. Only a router that asks for a head gets one (C23, C33). If the
// response needs the chunks of a string and the caller has passed none, the error is errNeedsChunks.
func (r *Request) fill(record *keys.Record, chunks collection.Nodes, response *kvpb.GetResponse, ask *kvpb.GetRequest) error {
	r.describe(record, response)
	switch {
	case ask.WithChunks && record.ServedInChunks():
		head := record.AsChunked()
		response.Type, response.Value = kvpb.ValueType(head.Type), head.Value
		return nil
	case !record.IsCollection():
		response.Length = uint64(record.Len())
	case !ask.WithHead:
		return nil
	}
	switch longest := r.Call.LongestValue; {
	case ask.OmitValue, longest != 0 && response.Length > uint64(longest):
		return nil
	case record.IsChunked() && chunks == nil:
		return errNeedsChunks
	case !r.reserveReply(record.Len()):
		return errReplyBudgetFull
	case record.IsChunked():
		whole, err := record.Assemble(chunks)
		response.Value = whole.Value
		return err
	}
	response.Value = append([]byte(nil), record.Value...)
	return nil
}

// describe copies a record's version, type and expiry into the response.
func (r *Request) describe(record *keys.Record, response *kvpb.GetResponse) {
	response.Found = true
	response.Version = record.Version
	response.Type = kvpb.ValueType(record.Type.Visible())
	if record.Expiry != 0 {
		response.ExpiryMs, response.TtlMs = record.Expiry, record.Expiry-min(r.at.leader, record.Expiry-1) // a lease outlives its deadline
	}
}

// readFault returns the error for a request whose read from the engine has failed. If the data is corrupt, the
// replica is suspended. The error then makes the router try another replica, provided that the shard has other
// voters. A backup's read gets CUT_LOST instead, because no other replica has its snapshot.
func readFault(r *Request, err error) *kvpb.ErrorDetail {
	r.store.noteDamagedSpace(r.readSpace(), err)
	if errors.Is(err, engine.ErrDamaged) && r.pin != nil {
		return r.store.services.cuts.Lost(r.shard(), "store %v cannot read shard %v as it was at the cut: %v", r.store.config.Store, r.shard(), err)
	}
	if errors.Is(err, engine.ErrDamaged) && r.replica != nil && len(r.replica.status.Load().Conf.Voters) > 1 {
		return r.replica.suspendedRefusal(err.Error())
	}
	return &kvpb.ErrorDetail{
		Kind: kvpb.Kind_KIND_FAULT, Reason: kvpb.Reason_REASON_FAULT, Shard: uint64(r.shard()), Store: uint64(r.store.config.Store),
		Message: fmt.Sprintf("store %v cannot read shard %v: %v; check its disk and log", r.store.config.Store, r.shard(), err),
	}
}

// readSpace returns the space that a read has used. The replica may have switched to another space by now.
func (r *Request) readSpace() engine.Space {
	switch {
	case r.pin != nil:
		return r.pin.Space()
	case r.read.View != nil:
		return r.read.View.Space()
	}
	return engine.Local // The read has used no data, so return a space that belongs to no replica.
}
