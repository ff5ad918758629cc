package store

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/miruvor/miruvor/kvnode/lru"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// A handover tells the target of a leadership transfer which keys are in use (R57). Without it, the new leader would
// first evict the keys with the oldest writes, which in a full cache are the most read ones.
//
// It travels in the Context of the MsgTimeoutNow with which every transfer ends. So it arrives before the target leads,
// and needs no round trip. Raft ignores that field, and so does a store that does not know the format:
//
//   - handoverFormat, as u8
//   - the prefix of each cache in the shard, and then an empty one, each with its length as a uvarint
//   - the result of [lru.Table.Export]
const handoverFormat = 1

// attachHandover completes a MsgTimeoutNow that the replica sends.
func (we *workerEviction) attachHandover(h *replicaHandle, m *raftmsg.Message) {
	caches := we.store.recency.current.Load()
	if caches == nil || h == nil || len(h.eviction.sweeps) == 0 {
		return
	}
	b := []byte{handoverFormat}
	for _, prefix := range slices.Sorted(maps.Keys(h.eviction.sweeps)) {
		b = protowire.AppendString(b, prefix)
	}
	m.Context = caches.table.Export(protowire.AppendString(b, ""), h.hashes(), we.now())
}

// acceptHandover also starts to track the caches, since the first Evict request may be seconds away.
func (we *workerEviction) acceptHandover(h *replicaHandle, m *raftmsg.Message) {
	if len(m.Context) == 0 || m.Context[0] != handoverFormat {
		return
	}
	var table *lru.Table
	rest, nowMs := m.Context[1:], we.now()
	for range maxTrackedNamespaces + 1 {
		prefix, n := protowire.ConsumeBytes(rest)
		if n < 0 {
			return
		}
		rest = rest[n:]
		if len(prefix) == 0 {
			if table != nil {
				table.Import(rest, nowMs)
			}
			return
		}
		table = we.store.recency.track(prefix, nowMs, we.store.config.RecencyBytes)
		h.eviction.sweepOf(prefix, nowMs)
	}
}
