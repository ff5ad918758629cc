package shard

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/spare"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// Outbox is the work that replicas hand to their store. Order matters. The store must write the log records in
// Outbox.Frames before it sends any message in Outbox.Sends, and before the next Ready. Once those records are
// persisted, the store passes Outbox.Replies to Replica.Persisted.
type Outbox struct {
	Frames []raftlog.Frame
	Sends  []Message
	// Replies holds the Raft responses that may be delivered only once the log records in Frames are persisted.
	Replies []Reply
	// Votes lists the votes that the store must sync to disk. After the sync the store calls Replica.VoteRecorded.
	// Until then the replica holds back the vote and all its later Raft responses.
	Votes   []Vote
	Applies []Apply
	// Reads are ready to be served: the leadership is confirmed for them, and the applied state is new enough.
	Reads []*Read
	// Snapshots holds a MsgSnap for each follower that needs a snapshot. The store sends the data outside Raft, and
	// reports the result with Replica.SnapshotSent.
	Snapshots []Message
	// Installs holds the received snapshots that the store must install. For each, the store first finishes applying
	// the replica's outstanding entries. It then installs the snapshot, and calls Replica.Installed.
	Installs []Install
	// Discarded are snapshots that were received, but that Raft has decided not to install.
	Discarded []*Staged
}

// Message is a Raft message, together with the fields that its receiver checks before it passes the message to
// Raft (R5).
type Message struct {
	Shard      ident.ShardID
	Generation uint32
	raftmsg.Message
	// SyncTo, if not zero, asks a follower to apply and sync its log up to this index (R98). The Raft message then has
	// only its sender and recipient.
	SyncTo uint64
}

// Reply holds Raft responses that wait for a log write. Once the write is persisted, the store passes the Reply to
// Replica.Persisted. It must pass Replies in their original order.
//
// With the setting raft.log=disk, persisted means synced (R31). Otherwise a write counts as persisted at once.
type Reply struct {
	Replica  *Replica
	node     raftNode // the Raft node that produced the messages
	messages []*raftpb.Message
}

// Vote is a vote that a replica wants to cast.
type Vote struct {
	Replica   *Replica
	HardState raftmsg.HardState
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
