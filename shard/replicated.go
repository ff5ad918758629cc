package shard

import "go.etcd.io/raft/v3/raftpb"

// The type "replicated" tracks the highest log index that every member has received. A healthy group can drop the
// entries up to that index.
//
// The leader sends the index to its followers in fields that Raft does not use: Index in heartbeats and RejectHint in
// appends. A wrong value is safe. If it is too high, a lagging member may need a snapshot; if it is zero, no entries
// are dropped.
type replicated struct {
	index uint64
	// A member that loses its log restarts from its last disk sync, and needs the later entries again. So entries are
	// kept for a few more syncs after all members have received them.
	//
	// "earlier" provides that delay. It holds the values that "index" had at this replica's recent syncs, oldest
	// first. CompactReplicated drops entries only up to earlier[0]. A value is added only if "index" has risen, so
	// the array does not change while a member is down.
	earlier [4]uint64
}

// The method "synced" estimates the highest log index that all members have applied and synced to disk. It returns an
// index that all members had already received several local syncs ago. The other members have probably synced in that
// time too.
func (p *replicated) synced() uint64 { return min(p.index, p.earlier[0]) }

func (p *replicated) send(m *raftpb.Message) {
	switch m.Type {
	case raftpb.MsgHeartbeat:
		m.Index = p.index
	case raftpb.MsgApp:
		m.RejectHint = p.index
	}
}

func (p *replicated) receive(m *raftpb.Message) {
	switch {
	case m.Type == raftpb.MsgHeartbeat:
		p.index = m.Index
	// In an append, the field RejectHint carries the highest index that all members have received. Ignore a zero,
	// which leaders of older releases send.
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
