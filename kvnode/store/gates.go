package store

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/request"
)

// appliedGates may be called by any goroutine.
func (h *replicaHandle) appliedGates() command.Gates {
	if gates := h.gates.Load(); gates != nil {
		return *gates
	}
	return ""
}

// closedGate returns the gate that refuses a finished read (G2).
//
// A gate is published before its SetGate is answered, and before the next entry is applied (L5). So a read that passes
// here has ended before the other prefix served, and has not seen the deletion of the old keys.
func (r *Request) closedGate() (g command.Gate, closed bool) {
	if r.merged != nil {
		for i := range r.merged.shards {
			if g, closed = r.closedGateOf(r.merged.shards[i].replica); closed {
				return g, true
			}
		}
	}
	return r.closedGateOf(r.replica)
}

func (r *Request) closedGateOf(h *replicaHandle) (command.Gate, bool) {
	if h == nil {
		return command.Gate{}, false
	}
	for g := range h.appliedGates().All() {
		if g.RefusesReads() && readsBehind(r.Call, g) {
			return g, true
		}
	}
	return command.Gate{}, false
}

func readsBehind(r *kvpb.Request, g command.Gate) bool {
	switch call := r.Call.(type) {
	case *kvpb.Request_Get, *kvpb.Request_FetchNodes:
		return g.Covers(request.Key(r))
	case *kvpb.Request_Fetch:
		return slices.ContainsFunc(call.Fetch.GetKeys(), g.Covers)
	case *kvpb.Request_ScanPage:
		return g.Contains(call.ScanPage.GetStart(), call.ScanPage.GetEnd())
	case *kvpb.Request_Counters:
		// Clients ask for one namespace. The routers' statistics ask for all, and must not fail because of one.
		return len(call.Counters.GetNamespaces()) == 1 && g.Covers(call.Counters.Namespaces[0])
	}
	return false
}

// syncGates requests a sync if one of the runs has set a gate, because wal.sync may provide none.
func (s *Store) syncGates(runs []job) {
	for i := range runs {
		if runs[i].run.SetsGate {
			s.syncNow.notify()
		}
	}
}
