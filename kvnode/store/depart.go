package store

import "context"

// Depart transfers this store's leaderships, so that the Raft groups need not wait for an election timeout when the
// store stops. The store keeps serving. Depart returns when no remaining leadership can be transferred, or when the
// context ends.
func (s *Store) Depart(ctx context.Context) {
	s.depart()
	for s.departing() && s.departed.wait(ctx) {
	}
}

func (s *Store) depart() {
	for _, w := range s.workers {
		w.inbox.post(depart{})
	}
}

// departing reports whether a leadership remains to be transferred.
func (s *Store) departing() bool {
	for _, w := range s.workers {
		if w.leaderships.Load() != 0 {
			return true
		}
	}
	return false
}

// depart starts the leadership transfers of a worker.
type depart struct{}

func (depart) handle(w *worker) {
	w.departing = true
	for _, h := range w.byShard {
		w.eligibility.update(h)
		w.touch(h)
	}
}

// countLeaderships publishes how many leaderships the worker still has to transfer. Depart waits for zero.
func (w *worker) countLeaderships() {
	if !w.departing {
		return
	}
	n := int64(0)
	for _, h := range w.byShard {
		if h.raft.Departing() {
			n++
		}
	}
	w.leaderships.Store(n)
	w.store.departed.notify()
}
