package store

import (
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// workerCounts completes the counters of the shards that had data before they had counters (R55).
//
// A worker has one Count in flight, and proposes the next at a tick. So the work is paced however many
// shards it leads. The cursor is replicated, and the next leader needs none of this state.
type workerCounts struct {
	feature
	due  bool // some replica may need a Count
	busy bool // a Count is proposed
}

// noteApplied follows each run of a replica. A new leader has one too, for its first entry.
func (wc *workerCounts) noteApplied(h *replicaHandle, state *fsm.State, counted bool) {
	h.uncounted = !counted && state.Level >= level.Counters
	wc.due = wc.due || h.uncounted
}

// advance proposes the next step of the first shard that needs one.
func (wc *workerCounts) advance() {
	w := wc.worker
	if !wc.due || wc.busy {
		return
	}
	needsCount := func(h *replicaHandle) bool { return h.uncounted && h.raft.Leads() && !h.raft.Ended() }
	at := slices.IndexFunc(w.byShard, func(h *replicaHandle) bool { return needsCount(h) && w.eligibility.allowsUpkeep(h) })
	if at < 0 {
		wc.due = slices.ContainsFunc(w.byShard, needsCount)
		return
	}
	h := w.byShard[at]
	wc.busy = true
	h.raft.Propose(&fsm.Proposal{
		Command: command.Command{Kind: command.Count, Number: int64(wc.store.config.CountStepBytes)},
		Done:    func(*fsm.Proposal) { w.inbox.post(countEnded{h}) },
	})
	w.touch(h)
}

// countEnded ends a Count, applied or not.
type countEnded struct{ replica *replicaHandle }

// handle goes on at once after a shard's last step, because most shards need only one.
func (e countEnded) handle(w *worker) {
	w.counts.busy = false
	if !e.replica.uncounted {
		w.counts.advance()
	}
}

// checkCounters refuses a request for counters that the shard cannot serve.
func (h *replicaHandle) checkCounters(ask *kvpb.CountersRequest) *kvpb.ErrorDetail {
	isNoPrefix := func(namespace []byte) bool {
		prefix, rest, _ := keyspace.CutNamespace(namespace)
		return len(prefix) == 0 || len(rest) > 0
	}
	switch {
	case h.level.load() < level.Counters:
		return h.ifLeading(aboveLevel(h, level.Counters))
	case len(ask.Namespaces) > command.MaxCountedNamespaces || slices.ContainsFunc(ask.Namespaces, isNoPrefix):
		return refused(kvpb.Reason_REASON_INVALID_ARGUMENT, h.shard, "a read of counters takes the prefixes of up to %d namespaces", command.MaxCountedNamespaces)
	}
	return nil
}

// readCounters runs on a reader.
func (r *Request) readCounters() {
	counters, err := fsm.ReadCounters(r.read.View, r.Call.GetCounters())
	if err == nil && !r.reserveReply(counters.SizeVT()) {
		err = errReplyBudgetFull
	}
	r.found = &kvpb.Response{Answer: &kvpb.Response_Counters{Counters: counters}}
	r.finishRead(err)
}
