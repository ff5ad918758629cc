package shard

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/raftmsg"
)

// The type "replicated" tracks the highest log index that every member has received. Replicas use this index to
// decide which old entries they can drop.
//
// The leader sends the index in fields that Raft does not use: Index in heartbeats, and RejectHint in appends. A
// wrong value cannot lose data. At worst, entries are kept too long, or a lagging member needs a snapshot.
type replicated struct {
	index uint64
	// "earlier" delays log compaction by a few disk syncs. A member may lose entries that it has received but not yet
	// synced, and then needs them again.
	//
	// The array holds the values that "index" had at this replica's recent syncs, oldest first. CompactReplicated
	// drops entries only up to earlier[0]. A sync adds a value only if "index" has risen.
	earlier [4]uint64
}

// The method "synced" estimates the highest log index that all members have applied and synced to disk. All members
// have received that index, and this replica has synced several times since. So the other members have probably
// synced too.
func (p *replicated) synced() uint64 { return min(p.index, p.earlier[0]) }

func (p *replicated) send(m *raftmsg.Message) {
	switch m.Type {
	case raftpb.MsgHeartbeat:
		m.Index = p.index
	case raftpb.MsgApp:
		m.RejectHint = p.index
	}
}

func (p *replicated) receive(m *raftmsg.Message) {
	switch {
	case m.Type == raftpb.MsgHeartbeat:
		p.index = m.Index
	// In an append, the field RejectHint carries the highest index that all members have received. Ignore a zero,
	// which a delayed update of the commit index has (commitUpdates).
	case m.Type == raftpb.MsgApp && m.RejectHint != 0:
		p.index = m.RejectHint
	}
}

// CompactMatched drops the oldest entries until the log fits into "keep" bytes, like Compact. But it drops only
// entries that all members already have.
func (r *Replica) CompactMatched(keep int) {
	r.spill.compactTo(keep, min(r.replicated.index, r.expendable()))
}

// CompactReplicated drops old entries until the log fits into "keep" bytes. Call it once after each sync of this
// replica's data.
//
// It drops only entries that all members had received several syncs ago. By now those members have probably synced
// the entries too, and will not need them again.
func (r *Replica) CompactReplicated(keep int) {
	p := &r.replicated
	if newest := len(p.earlier) - 1; p.index > p.earlier[newest] {
		r.spill.compactTo(keep, min(p.earlier[0], r.expendable()))
		copy(p.earlier[:], p.earlier[1:])
		p.earlier[newest] = p.index
	}
}
