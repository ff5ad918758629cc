package shard

import "go.etcd.io/raft/v3/raftpb"

// replicated tracks the index that the logs of all members have reached, so that a healthy group need not retain old
// entries. The leader sends this index in fields that Raft does not use: Index in heartbeats and RejectHint in
// appends. The value is only a hint. Too high a value costs a snapshot, and zero frees no entries.
type replicated struct {
	index uint64
	// earlier holds the last distinct values that the field index had when this replica synced its state, oldest
	// first. They matter because a member that loses its log resumes from its own last sync, and needs the entries
	// since then again. While a member is down, the values do not advance.
	earlier [4]uint64
}

// synced is an index that all members have probably applied and synced.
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
	case m.Type == raftpb.MsgApp && m.RejectHint != 0: // leaders of earlier releases leave RejectHint zero
		p.index = m.RejectHint
	}
}

// CompactMatched is like Compact, but drops only entries that all members have now.
func (r *Replica) CompactMatched(keep int) {
	r.spill.compactTo(keep, min(r.replicated.index, r.expendable()))
}

// CompactReplicated is like Compact, but drops only entries that all members have had for several syncs. Call it once
// after each sync of the state.
func (r *Replica) CompactReplicated(keep int) {
	p := &r.replicated
	if newest := len(p.earlier) - 1; p.index > p.earlier[newest] {
		r.spill.compactTo(keep, min(p.earlier[0], r.expendable()))
		copy(p.earlier[:], p.earlier[1:])
		p.earlier[newest] = p.index
	}
}
