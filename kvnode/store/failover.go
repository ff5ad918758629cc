package store

import "github.com/miruvor/miruvor/internal/ident"

// Suspect reports that another store refuses connections, so its process has probably died. The Raft groups that the
// suspected store led hold an election without waiting for the timeout (R41).
func (s *Store) Suspect(store ident.StoreID) {
	for _, w := range s.workers {
		w.inbox.post(suspected{store})
	}
}

// suspected says that a store refuses connections.
type suspected struct{ store ident.StoreID }

func (e suspected) handle(w *worker) {
	if w.logs.stuck {
		return
	}
	for _, h := range w.byShard {
		if h.permitted && h.raft.Suspect(e.store) {
			w.touch(h)
		}
	}
}

// unreachable says that messages to a store are being lost.
type unreachable struct{ store ident.StoreID }

func (e unreachable) handle(w *worker) {
	for _, h := range w.byShard {
		conf := h.raft.Configuration()
		for _, id := range conf.Members() {
			if id.Store() == e.store {
				h.raft.Unreachable(id)
			}
		}
	}
}
