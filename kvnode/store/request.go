package store

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/work"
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

// Request is a call on its way through the store. It has one owner at a time. It passes from the caller of Submit to
// the worker, then to the applier or a reader goroutine, and finally to the callback Respond.
type Request struct {
	Call *kvpb.Request
	// Respond is called once with the response. It must not block.
	Respond func(*Request, *kvpb.Response)
	// Context holds any state that the caller of Submit wants to attach. If it implements Origin, a request that
	// waits for a key to change ends once Origin.Gone returns true.
	Context any
	// AwaitsSent keeps the response's memory reserved after Respond is called. The caller of Submit must then call
	// Sent to release it.
	AwaitsSent bool

	replica   *replicaHandle
	bytes     int64 // what the request counts towards the limits on unanswered requests
	partBytes int64 // how much of that is for its decoded operations
	// work is what readers, or earlier entries, have done for the request. It is a part of [Request.extraWork].
	work work.Units
	// worksFor is the replica whose load a request adds to, if the request has no "replica".
	worksFor *replicaHandle
	// deadline is in milliseconds of the store's monotonic clock, Config.Raft.Elapsed. Zero means no deadline.
	deadline uint64
	store    *Store
	proposal *fsm.Proposal // proposal is set for a write. It is a pointer, which keeps the Request of a read small.
	read     shard.Read
	// found holds the result of a read until the leader's lease has been checked.
	found   *kvpb.Response
	at      readTime // the times by which a read decides which records have expired
	page    *feed.Page
	merged  *mergedPage
	txnRead *txnRead
	stamp   *pageStamp
	// reaps is the command that removes the expired hash fields which a read has met (see noteExpiry).
	reaps *command.Command
	wait  *lockWait // nil until the request has run into a transaction's lock
	// waited is set by noteWait.
	waited *kvpb.Wait
	// ticket is set for a client's write.
	ticket *ticket
	// tenant is whose work the request is. The request has added tenantBytes to that tenant's unanswered ones.
	tenant      work.Tenant
	tenantBytes int64
	// pin is set if the request reads a cut or a snapshot. It is the snapshot to read instead of the shard's current data.
	pin *cuts.Pin
	// pinning is the replica that a step of a cut pins. Such a request has no "replica".
	pinning *replicaHandle
	// hasTenant is false if the call has no key that shows its namespace.
	hasTenant bool
	// modest says that the tenant had few unanswered requests when this one arrived.
	modest bool
	// reserved is set if the request was admitted despite a full queue, and so counts against maxReservedBytes.
	reserved bool
	// A disk sync may wait briefly so that more writes can share it. expected is true while this write is one that
	// syncs wait for. Transaction steps such as TxnPrepare do not use the flag, because syncs always wait for them.
	expected bool
	// long marks a read that has turned out to need a large part of a collection. Like a page of a scan, such a read
	// takes a turn in the [readQueue].
	long bool
	// sawExpired is set once a read has met an expired record. Under SyncAlways, the read then waits until all writes
	// of the shard are synced, not just the writes to its own keys. Any write advances the shard's time, and so may
	// have caused the expiry.
	sawExpired bool
	// lane is where the read has last waited for a reader. queuedMs is when it began to wait there, or for memory.
	lane        readLane
	queuedMs    uint64
	reservation replyReservation
	// A long read must call reader.Advance repeatedly, to show the disk watchdog that the read is making progress.
	// Otherwise the watchdog would conclude that the disk hangs.
	reader *watchdog.Step
	// bytesSinceYield is how much collection data the read has loaded since it last let other goroutines run.
	bytesSinceYield int
}

const (
	// requestOverhead is the memory that a Request takes in addition to its encoded message.
	requestOverhead = 512
	// partOverhead is the same for each operation or comparison, which is held both decoded and as a part of the command.
	partOverhead = 512
)

// weigh estimates the request's memory. Its parts raise that to at most half of a shard's limit, because a heavier request
// would be admitted only by an idle shard, or never.
func (r *Request) weigh() {
	size := int64(r.Call.SizeVT()) + requestOverhead
	parts, _ := request.Parts(r.Call)
	r.partBytes = min(int64(parts)*partOverhead, max(0, r.store.config.MaxShardBytes/2-size))
	r.bytes = size + r.partBytes
}

func (r *Request) shard() ident.ShardID { return ident.ShardID(r.Call.GetTarget().GetShard()) }

// respond sends a response that may depend on the applied state. The response is held until that state is as durable as
// the shard promises (R14, R93).
func (r *Request) respond(response *kvpb.Response) {
	if showsState(response) && r.outlastedItsTerm() {
		r.refuse(r.deposed())
		return
	}
	if g, closed := r.closedGate(); closed {
		r.refuse(write.GateError(g, r.shard()))
		return
	}
	if h, waits := r.hold(response); waits {
		r.store.responseSyncer.sendWhenDurable(&h)
		return
	}
	r.send(response)
}

func (r *Request) refuse(d *kvpb.ErrorDetail) {
	if r.isAdmitted() {
		r.store.workerOf(r.shard()).inbox.post(writeRefused{r})
	}
	r.send(kvpb.ErrorResponse(d))
}

// send passes the response to r.Respond, and stops counting the request as in flight.
func (r *Request) send(response *kvpb.Response) {
	response.Id, response.Waited = r.Call.Id, r.waited
	if response.GetError().GetFreezeId() != 0 {
		r.noteFrozen(response)
	}
	r.reportCost(response)
	if r.lane != noLane {
		r.store.readers.jobs.charge(r, response)
	}
	r.leaveTenant()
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
	// Drop the write's result now, so that its memory can be freed. The Request itself cannot be garbage collected
	// while other requests that arrived in the same message are in use.
	if r.proposal != nil {
		r.proposal.Outcome = effect.Outcome{}
	}
	r.Respond(r, response)
}

// releaseView releases the engine views, or the snapshot, that the worker has retained for this request.
func (r *Request) releaseView() {
	if r.merged != nil {
		r.merged.releaseViews()
		return
	}
	if r.pin != nil {
		r.pin.FixedView().Release()
		return
	}
	// Release the view if there is one. A write has a view only while measureWrite estimates how much memory the
	// write needs.
	if r.read.View != nil {
		r.read.View.Release()
	}
}

func (r *Request) late() bool { return r.deadline > 0 && r.deadline <= r.store.config.Raft.Elapsed() }

// isRead reports whether the call is served without the log.
func (r *Request) isRead() bool { return request.IsRead(r.Call) }

// isPage reports whether the read may be much slower than a get. A page of a scan is the typical example.
func (r *Request) isPage() bool {
	if get := r.Call.GetPinGet(); get != nil {
		return len(get.Get.GetOp()) > 0
	}
	if r.page != nil || r.pin != nil || r.merged != nil || r.long {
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
			if isOfLongRead(get) {
				// It takes a read round, because a lease that ended meanwhile would waste the whole reply.
				r.long, r.read.Lapsed = true, true
			}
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
	if r.ticket != nil { // The write has waited.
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
	// A session numbers its writes, and AnsweredBelow claims that all writes below that number have been answered.
	// Refuse a write that claims to be answered already. This check cannot be part of Validate, because it could then
	// reject existing log entries.
	if s := &c.Session; s.AnsweredBelow > s.Sequence {
		return refused(kvpb.Reason_REASON_INVALID_ARGUMENT, r.shard(),
			"write %d of the session says that those below %d are answered, itself included", s.Sequence, s.AnsweredBelow)
	}
	both := &struct { // One allocation serves them.
		proposal fsm.Proposal
		ticket   ticket
	}{proposal: fsm.Proposal{Command: c, Deadline: r.deadline, Done: writeDone, Owner: r}}
	r.proposal, r.ticket = &both.proposal, &both.ticket
	r.proposal.Awaited = r.Call.GetTxnForget() == nil && !r.Call.GetTxnFinish().GetBackground()
	return nil
}

func (r *Request) checkKey(key []byte) *kvpb.ErrorDetail {
	if err := command.CheckKey(key); err != nil {
		return refused(kvpb.Reason_REASON_INVALID_ARGUMENT, r.shard(), "%v", err)
	}
	return nil
}

// expectSync tells the response syncer that this write is about to be proposed, so that the next sync can wait
// briefly and cover the write too.
func (r *Request) expectSync() {
	if r.store.Durability.syncsAlways() && !r.isStep() {
		r.expected = true
		r.store.responseSyncer.expect()
	}
}

// writeDone answers a write. It is the Done callback of the write's proposal.
func writeDone(p *fsm.Proposal) {
	r := p.Owner.(*Request)
	if r.expected {
		// A disk sync may be waiting briefly for this write. Tell the response syncer that the write has ended. Clear
		// r.expected to do that only once: writeDone runs again if the write hits a lock and is retried.
		r.expected = false
		defer r.store.responseSyncer.arrive()
	}
	if p.Failure != nil {
		r.refuse(p.Failure)
		return
	}
	r.noteWaitInLog()
	if p.Outcome.Refusal == effect.Locked {
		r.store.workerOf(r.shard()).inbox.post(writeLocked{r})
		return
	}
	response := responseOf(r, &p.Command, &p.Outcome)
	if gate := response.GetSetGate(); gate != nil {
		gate.Losses = r.replica.losses()
	}
	if mode := response.GetSetMode(); mode != nil {
		mode.LossSigns = r.replica.lossSigns(p.Outcome.Time)
	}
	r.respond(response)
}

// readFailed answers a read that the Raft replica has refused. It is not called for accepted reads, which continue in
// worker.confirm.
func readFailed(q *shard.Read) { q.Owner.(*Request).refuse(q.Failure) }

func refused(reason kvpb.Reason, shard ident.ShardID, format string, args ...any) *kvpb.ErrorDetail {
	return refusal.New(reason, shard, format, args...)
}

func busy(shard ident.ShardID, retryMs uint32, format string, args ...any) *kvpb.ErrorDetail {
	return refusal.Busy(shard, retryMs, format, args...)
}
