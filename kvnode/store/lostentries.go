package store

import (
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// showsLostEntries reports whether a message shows that a disk has lost acknowledged entries, here or on another
// store (R39d). If necessary, it suspends the replica or stops the store. Raft must not see such a message.
func (w *worker) showsLostEntries(h *replicaHandle, m *transport.Envelope) bool {
	contradicts, forked := h.raft.CheckCommitted(m.Generation, &m.Message)
	if forked != nil {
		w.repairs.obey(h, &pdpb.Suspend{Copy: uint32(h.view.Space()), Reason: forked.Error()})
	}
	if contradicts {
		return true
	}
	lost := h.raft.CheckAcknowledged(m.Generation, &m.Message)
	if lost != nil {
		w.store.stopForLostEntries(lost)
	}
	return lost != nil
}

// stopForLostEntries stops the store. It is called when a Raft log that looked intact turns out to have lost
// acknowledged entries. The store's other logs may have lost entries too, so the next start gives all replicas new
// IDs (R39d).
func (s *Store) stopForLostEntries(lost error) {
	if s.Failed() {
		return
	}
	cause := fmt.Errorf("%w; check its disk and start it again, and its replicas rejoin with new IDs", lost)
	s.fault("trust its Raft log", errors.Join(cause, s.config.Local.RecordSuspect(lost)))
}
