package store

import "context"

// Depart transfers this store's leaderships, so that its groups need no election timeout when
// it stops. The store keeps serving. Depart returns when no leadership has a transfer target
// left, or when ctx ends.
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

// countLeaderships publishes the progress that Depart waits for.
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
