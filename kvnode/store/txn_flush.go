package store

import (
	"cmp"

	"github.com/miruvor/miruvor/shard/effect"
)

// finishUnfinished tells the worker that a TxnFinish needs a further entry, as that of a flush does for each step (X62).
//
// The worker proposes it again, which spares each step the router's pause after a refusal. After Config.LockWait the
// router gets that refusal, and so sees that the store is alive.
type finishUnfinished struct {
	request *Request
	held    bool // the step has waited for a majority to apply it (R52a)
}

func (e finishUnfinished) handle(w *worker) {
	r, now := e.request, w.store.config.Raft.Elapsed()
	h, p := r.replica, r.proposal
	r.wait = cmp.Or(r.wait, &lockWait{sinceMs: now})
	if !e.held && w.admission.holdsStep(h, p, finishUnfinished{request: r, held: true}) {
		return
	}
	if r.late() || now-r.wait.sinceMs >= uint64(w.store.config.LockWait.Milliseconds()) || w.replicas[h.shard] != h {
		r.refuse(busy(h.shard, 1, "shard %v has yet to finish the transaction", h.shard))
		return
	}
	if d := w.txns.admitStep(h, r); d != nil {
		r.refuse(d)
		return
	}
	p.Outcome = effect.Outcome{}
	h.propose(p)
	w.touch(h)
}

func (e finishUnfinished) abandon() {
	e.request.refuse(e.request.store.shuttingDown(e.request.shard()))
}
