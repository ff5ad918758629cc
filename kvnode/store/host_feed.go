package store

// beginFeedPage passes an admitted request for a page of changes to package feed.
func (h *replicaHandle) beginFeedPage(r *Request) {
	r.replica = h
	r.leaveInFlight()
	r.page = h.feed.NewPage(requestHost{r}, r.Call.GetFeedPage())
	r.page.Serve()
}

func (q requestHost) Late() bool { return q.request.late() }

func (q requestHost) Fail(err error) { q.request.refuse(readFault(q.request, err)) }

// Confirm starts a ReadIndex round, to check that the replica still leads. If it does, worker.confirm resumes the
// request.
func (q requestHost) Confirm() {
	r := q.request
	// Force a ReadIndex round, even if the leader has a read lease. A lease is safe only if it is checked again after
	// the read, and watches make no such check.
	r.read.Lapsed = true
	r.replica.raft.Read(&r.read)
	r.store.workerOf(r.shard()).touch(r.replica)
}

// CheckTerm confirms with [termChecks] that the replica still leads, so that a new watch wakes no quiesced group.
func (q requestHost) CheckTerm() {
	checks := &q.request.store.workerOf(q.request.shard()).termChecks
	checks.queued = append(checks.queued, unconfirmedPosition(q))
}

// unconfirmedPosition is the [termWaiter] of a request for the present position of a shard's changes.
type unconfirmedPosition struct{ request *Request }

func (p unconfirmedPosition) eachReplica(_ *worker, visit func(*replicaHandle)) {
	visit(p.request.replica)
}

func (p unconfirmedPosition) resume(w *worker) {
	switch r, h := p.request, p.request.replica; {
	case w.replicas[h.shard] != h:
		r.refuse(r.deposed())
	case h.confirmation.holds && h.raft.Upholds(&h.confirmation.ReadPoint):
		r.page.Confirmed()
	default:
		requestHost{r}.Confirm() // A ReadIndex round also works while the members change.
	}
}

func (p unconfirmedPosition) abandon() {
	p.request.refuse(p.request.store.shuttingDown(p.request.shard()))
}

// PassToReader hands the request to a reader goroutine, which calls readFeedPage.
func (q requestHost) PassToReader() {
	q.request.store.workerOf(q.request.shard()).retainView(q.request)
}

// readFeedPage reads a page of changes for a watch. It runs on a reader goroutine.
func (r *Request) readFeedPage() {
	maxBytes := r.page.MaxBytes()
	// If there is no memory for a full page, try a short page, which need not queue behind large replies.
	if !r.reserveReply(maxBytes) {
		maxBytes = max(min(maxBytes, shortPageBytes), r.page.MinBytes())
		if !r.reserveReply(maxBytes) {
			r.awaitReservation()
			return
		}
	}
	defer r.read.View.Release()
	r.page.Read(countedView{r.read.View, r}, maxBytes)
}
