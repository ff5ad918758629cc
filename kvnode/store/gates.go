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

func (r *Request) respondToGate(response *kvpb.Response) {
	h := r.replica
	response.GetSetGate().Losses = h.losses()
	if !r.Call.GetSetGate().GetDurable() {
		r.respond(response)
		return
	}
	r.store.workerOf(h.shard).inbox.post(unsyncedGate{request: r, response: response, index: h.appliedIndex.Load()})
}

// unsyncedGate is the answer to a SetGate that waits until a majority has synced its entry (G6).
type unsyncedGate struct {
	request  *Request
	response *kvpb.Response
	index    uint64
}

func (g unsyncedGate) handle(w *worker) { w.gates.unsynced = append(w.gates.unsynced, g) }

func (g unsyncedGate) abandon() { g.request.refuse(g.request.store.shuttingDown(g.request.shard())) }

// workerGates holds the [unsyncedGate] answers of one worker. The store's limit on unanswered requests bounds them.
type workerGates struct {
	feature
	unsynced []unsyncedGate
}

// tick may refuse a request whose gate is applied, because setting a gate can be repeated.
func (wg *workerGates) tick() {
	wg.unsynced = slices.DeleteFunc(wg.unsynced, func(g unsyncedGate) bool {
		switch r, h := g.request, g.request.replica; {
		case wg.worker.replicas[h.shard] != h || !h.raft.Leads():
			r.refuse(refused(kvpb.Reason_REASON_NOT_LEADER, h.shard, "store %v lost the leadership before the gate was synced", wg.store.config.Store))
		case h.raft.SyncLag().Synced() >= g.index:
			r.send(g.response)
		case r.late():
			r.refuse(refused(kvpb.Reason_REASON_DEADLINE, h.shard, "no majority of shard %v has synced in time: see miructl cluster health", h.shard))
		default:
			return false
		}
		return true
	})
}

// keepsAwake reports whether the leader needs heartbeats, whose answers carry the followers' syncs.
func (wg *workerGates) keepsAwake(h *replicaHandle) bool {
	return slices.ContainsFunc(wg.unsynced, func(g unsyncedGate) bool { return g.request.replica == h })
}

func (wg *workerGates) close() {
	for _, g := range wg.unsynced {
		g.abandon()
	}
}
