package shard

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/spare"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// Outbox is the work that replicas hand to their store. Order matters. The store must write the log records in
// Outbox.Frames before it sends any message in Outbox.Sends, and before the next Ready. Once those records are
// persisted, the store passes Outbox.Replies to Replica.Persisted.
type Outbox struct {
	Frames []raftlog.Frame
	Sends  []Message
	// Replies acknowledge the log records in the field Frames.
	Replies []Reply
	// Votes must be synced to disk before VoteRecorded is called. Until then the replica holds
	// back dependent messages.
	Votes   []Vote
	Applies []Apply
	// Reads are ready to be served: the leadership is confirmed for them, and the applied state is new enough.
	Reads []*Read
	// Snapshots are MsgSnap for followers that need compacted entries. The data is sent outside
	// Raft; SnapshotSent reports the result.
	Snapshots []Message
	// Installs lists received snapshots to install. Each must wait for the entries that its replica has put into the
	// field Applies before. The store calls Replica.Installed when an install is complete.
	Installs []Install
	// Discarded are staged snapshots that Raft ignored.
	Discarded []*Staged
}

// Message is a Raft message, together with the fields that its receiver checks before it passes the message to
// Raft (R5).
type Message struct {
	Shard      ident.ShardID
	Generation uint32
	raftpb.Message
}

// Reply holds the messages that wait until the log is persisted. A log in memory counts as persisted at once, and a
// log on disk after the sync (R31). Replies must be passed to Persisted in order.
type Reply struct {
	Replica  *Replica
	node     *raft.RawNode // the Raft node that produced the messages
	messages []raftpb.Message
}

// Vote is a vote that a replica wants to cast.
type Vote struct {
	Replica   *Replica
	HardState raftpb.HardState
}

// Drop removes all output of a replica that is about to be closed.
func (o *Outbox) Drop(r *Replica) {
	o.Frames = slices.DeleteFunc(o.Frames, func(f raftlog.Frame) bool { return f.Peer == r.id })
	o.Sends = slices.DeleteFunc(o.Sends, func(m Message) bool { return m.From == uint64(r.id) })
	o.Replies = slices.DeleteFunc(o.Replies, func(p Reply) bool { return p.Replica == r })
	o.Votes = slices.DeleteFunc(o.Votes, func(v Vote) bool { return v.Replica == r })
	o.Snapshots = slices.DeleteFunc(o.Snapshots, func(m Message) bool { return m.From == uint64(r.id) })
	o.Applies = slices.DeleteFunc(o.Applies, func(a Apply) bool {
		if a.Replica == r {
			a.Abandon()
		}
		return a.Replica == r
	})
	o.Installs = slices.DeleteFunc(o.Installs, func(i Install) bool {
		if i.Replica == r {
			o.Discarded = append(o.Discarded, i.Staged)
		}
		return i.Replica == r
	})
}

// Reset empties the outbox and keeps its memory.
func (o *Outbox) Reset() {
	o.Frames = spare.Reset(o.Frames)
	o.Sends = spare.Reset(o.Sends)
	o.Replies = spare.Reset(o.Replies)
	o.Votes = spare.Reset(o.Votes)
	o.Applies, o.Reads = spare.Reset(o.Applies), spare.Reset(o.Reads)
	o.Snapshots = spare.Reset(o.Snapshots)
	o.Installs = spare.Reset(o.Installs)
	o.Discarded = spare.Reset(o.Discarded)
}
