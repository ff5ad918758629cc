package store

import (
	"cmp"

	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/fsm"
)

// finishUnfinished tells the worker that a TxnFinish needs a further entry, as that of a flush does for each step (X62).
//
// The worker proposes it again, which spares each step the router's pause after a refusal. After Config.LockWait the
// router gets that refusal, and so sees that the store is alive.
type finishUnfinished struct{ request *Request }

func (e finishUnfinished) handle(w *worker) {
	r, now := e.request, w.store.config.Raft.Elapsed()
	h, p := r.replica, r.proposal
	r.wait = cmp.Or(r.wait, &lockWait{sinceMs: now})
	if r.late() || now-r.wait.sinceMs >= uint64(w.store.config.LockWait.Milliseconds()) || w.replicas[h.shard] != h {
		r.refuse(busy(h.shard, 1, "shard %v has yet to finish the transaction", h.shard))
		return
	}
	if d := w.txns.admitStep(h, r); d != nil {
		r.refuse(d)
		return
	}
	r.work += p.Cost.Work
	p.Outcome, p.Cost = effect.Outcome{}, fsm.Cost{}
	h.propose(p)
	w.touch(h)
}

func (e finishUnfinished) abandon() {
	e.request.refuse(e.request.store.shuttingDown(e.request.shard()))
}
