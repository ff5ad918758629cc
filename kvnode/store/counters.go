package store

import (
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// checkCounters refuses an invalid request for the key and byte counts of namespaces.
func (h *replicaHandle) checkCounters(ask *kvpb.CountersRequest) *kvpb.ErrorDetail {
	isNoPrefix := func(namespace []byte) bool {
		prefix, rest, _ := keyspace.CutNamespace(namespace)
		return len(prefix) == 0 || len(rest) > 0
	}
	switch {
	case len(ask.Namespaces) > command.MaxCountedNamespaces || slices.ContainsFunc(ask.Namespaces, isNoPrefix):
		return refused(kvpb.Reason_REASON_INVALID_ARGUMENT, h.shard, "a read of counters takes the prefixes of up to %d namespaces", command.MaxCountedNamespaces)
	case len(ask.Caches) > len(ask.Namespaces) || slices.ContainsFunc(ask.Caches, func(i uint32) bool { return uint64(i) >= uint64(len(ask.Namespaces)) }):
		return refused(kvpb.Reason_REASON_INVALID_ARGUMENT, h.shard, "the caches of a read of counters must be among its namespaces")
	}
	return nil
}

// readCounters answers a request for the key and byte counts of namespaces. It runs on a reader.
func (r *Request) readCounters() {
	r.work += work.Units(len(r.Call.GetCounters().GetNamespaces())) * work.Move
	counters, err := fsm.ReadCounters(r.read.View, r.Call.GetCounters())
	if err == nil && !r.reserveReply(counters.SizeVT()) {
		err = errReplyBudgetFull
	}
	r.found = &kvpb.Response{Answer: &kvpb.Response_Counters{Counters: counters}}
	// A flush that has come since the read was confirmed may have deleted some of the keys.
	if slices.ContainsFunc(r.blockers(), func(b fsm.Blocker) bool { return b.Part.IsFlush }) {
		r.found = kvpb.ErrorResponse(busy(r.shard(), 1, "shard %v is flushing the namespace", r.shard()))
	}
	r.finishRead(err)
}
