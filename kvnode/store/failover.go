package store

import "github.com/miruvor/miruvor/internal/ident"

// Suspect tells this store that the given store refuses connections, and so has probably died. If a Raft group has
// its leader on that store, the group starts an election without waiting for the timeout (R41).
func (s *Store) Suspect(store ident.StoreID) {
	for _, w := range s.workers {
		w.inbox.post(suspected{store})
	}
}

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
