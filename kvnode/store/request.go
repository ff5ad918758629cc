package store

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store/cuts"
	"github.com/miruvor/miruvor/kvnode/store/feed"
	"github.com/miruvor/miruvor/kvnode/store/refusal"
	"github.com/miruvor/miruvor/kvnode/store/watchdog"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// Request is a call on its way through the store. It has one owner at a time:
// the submitter, the worker, the applier or a reader, then Respond.
type Request struct {
	Call *kvpb.Request
	// Respond is called once with the response. It must not block.
	Respond func(*Request, *kvpb.Response)
	// Context holds any state of the submitter. If it implements Origin, a Wait ends when the submitter is gone.
	Context any
	// AwaitsSent keeps the response in the store's budget of replies until the submitter calls Sent.
	AwaitsSent bool

	replica  *replicaHandle
	bytes    int64
	work     int64  // work is the total work of the collection ops that a reader has run for this request.
	deadline uint64 // in ms of the store's Elapsed; 0: none
	store    *Store
	proposal *fsm.Proposal // a pointer, so that reads do not pay for its size
	read     shard.Read
	// found is the result of a read, held until its lease is checked.
	found   *kvpb.Response
	at      readTime // of a read
	page    *feed.Page
	merged  *mergedPage
	txnRead *txnRead
	// reaps is the command that removes the expired hash fields which a read has met (see noteExpiry).
	reaps *command.Command
	wait  *lockWait // nil until it has met a lock
	pin   *cuts.Pin // the backup's snapshot that is read instead of read.View
	// reserved is set if its bytes count against the store's reserve.
	reserved bool
	// expected is set while the write is counted in responseSyncer.coming, so that the next sync waits for it. The
	// steps of transactions are always counted, and do not use this flag.
	expected bool
	// long is set once a read has turned out to need many nodes of a collection. The read is then scheduled like a
	// page (see isPage).
	long bool
	// sawExpired is set once a read has met an expired record. Its result then depends on the shard's
	// time, which any entry may have advanced.
	sawExpired bool
	// reservation is the request's share of the store's memory for replies.
	reservation replyReservation
	// reader is the watchdog step of the goroutine that serves the read. A long read advances it, so that it is not
	// taken for a hung disk.
	reader *watchdog.Step
}

func (r *Request) shard() ident.ShardID { return ident.ShardID(r.Call.GetTarget().GetShard()) }

// respond sends a response that may depend on the applied state. With SyncAlways the response is held until that
// state is synced (R14).
func (r *Request) respond(response *kvpb.Response) {
	if showsState(response) && r.outlastedItsTerm() {
		r.refuse(r.deposed())
		return
	}
	if r.store.Durability.syncsAlways() {
		r.store.responseSyncer.sendWhenSynced(r, response)
		return
	}
	r.send(response)
}

func (r *Request) refuse(d *kvpb.ErrorDetail) { r.send(kvpb.ErrorResponse(d)) }

// send ends the request.
func (r *Request) send(response *kvpb.Response) {
	response.Id = r.Call.Id
	r.reportCost(response)
	r.store.inFlight.Add(-r.bytes)
	if r.replica != nil {
		r.replica.inFlight.Add(-r.bytes)
	}
	if r.reserved {
		r.store.reserved.Add(-r.bytes)
	}
	if r.AwaitsSent {
		r.reserveForResponse(response)
	} else {
		r.releaseReservation()
	}
	// Free the outcome now. The request itself cannot be garbage collected while other requests from the same message
	// are in use.
	if r.proposal != nil {
		r.proposal.Outcome = effect.Outcome{}
	}
	r.Respond(r, response)
}

// releaseView releases what the worker has retained for a reader.
func (r *Request) releaseView() {
	if r.merged != nil {
		r.merged.releaseViews()
		return
	}
	if r.pin != nil {
		r.pin.Snapshot().Release()
		return
	}
	if r.read.View != nil { // a write has one only while it is measured
		r.read.View.Release()
	}
}

// late reports whether the deadline has passed.
func (r *Request) late() bool { return r.deadline > 0 && r.deadline <= r.store.config.Raft.Elapsed() }

// isRead reports whether the call is served without the log.
func (r *Request) isRead() bool { return request.IsRead(r.Call) }

// isPage reports whether the read may take as long as many gets.
func (r *Request) isPage() bool {
	if r.page != nil || r.pin != nil || r.long {
		return true
	}
	if r.txnRead != nil {
		fetch := r.Call.GetFetch()
		return len(fetch.GetKeys()) > maxReadBatch || len(fetch.GetOps()) > firstMultiGet
	}
	return request.KindOf(r.Call) == request.ScanPage || len(r.Call.GetCounters().GetNamespaces()) > maxReadBatch
}

// prepare validates the call, and turns it into a read or a proposal for the replica.
func (r *Request) prepare() *kvpb.ErrorDetail {
	if r.isRead() {
		r.read = shard.Read{Done: readFailed, Owner: r}
		if get := r.Call.GetGet(); get != nil {
			return r.checkKey(get.Key)
		}
		if r.Call.GetFetchNodes() != nil || r.Call.GetWait() != nil {
			return r.checkKey(request.Key(r.Call))
		}
		if r.Call.GetFetch() != nil || r.Call.GetOpenTxns() != nil {
			r.txnRead = &txnRead{}
		}
		return nil
	}
	c, ok := write.CommandOf(r.Call)
	if !ok {
		return refused(kvpb.Reason_REASON_UNIMPLEMENTED, r.shard(), "this store does not know the call; upgrade it to the router's version")
	}
	if request.Writes(r.Call) { // a transaction that only reads needs no session (T4)
		c.Session = sessionOf(r.Call.Session)
	}
	if err := c.Validate(); err != nil {
		return refused(kvpb.Reason_REASON_INVALID_ARGUMENT, r.shard(), "%v", err)
	}
	// This check is not part of Validate, because old log entries must pass Validate too.
	if s := &c.Session; s.AnsweredBelow > s.Sequence {
		return refused(kvpb.Reason_REASON_INVALID_ARGUMENT, r.shard(),
			"write %d of the session says that those below %d are answered, itself included", s.Sequence, s.AnsweredBelow)
	}
	r.proposal = &fsm.Proposal{Command: c, Deadline: r.deadline, Done: writeDone, Owner: r}
	return nil
}

func (r *Request) checkKey(key []byte) *kvpb.ErrorDetail {
	if err := command.CheckKey(key); err != nil {
		return refused(kvpb.Reason_REASON_INVALID_ARGUMENT, r.shard(), "%v", err)
	}
	return nil
}

// expectSync lets the next sync wait for a write that is about to be proposed.
func (r *Request) expectSync() {
	if r.store.Durability.syncsAlways() && !r.isStep() {
		r.expected = true
		r.store.responseSyncer.expect()
	}
}

// writeDone answers a write; it is the Done of a request's proposal.
func writeDone(p *fsm.Proposal) {
	r := p.Owner.(*Request)
	if r.expected {
		r.expected = false // it is proposed again if it has met a lock
		defer r.store.responseSyncer.arrive()
	}
	if p.Failure != nil {
		r.refuse(p.Failure)
		return
	}
	if p.Outcome.Refusal == effect.Locked {
		r.store.workerOf(r.shard()).inbox.post(writeLocked{r})
		return
	}
	r.respond(responseOf(r, &p.Command, &p.Outcome))
}

// readFailed answers a read that its replica refused. Accepted reads come back in Outbox.Reads instead (see
// worker.confirm).
func readFailed(q *shard.Read) { q.Owner.(*Request).refuse(q.Failure) }

func refused(reason kvpb.Reason, shard ident.ShardID, format string, args ...any) *kvpb.ErrorDetail {
	return refusal.New(reason, shard, format, args...)
}

func busy(shard ident.ShardID, retryMs uint32, format string, args ...any) *kvpb.ErrorDetail {
	return refusal.Busy(shard, retryMs, format, args...)
}
