package shard

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
)

// HasWork reports whether Ready would add anything.
func (r *Replica) HasWork() bool {
	if r.retired || r.receiving.switching() {
		return false
	}
	return r.logTruncated || r.receiving.staged != nil || r.node.HasReady() || r.writes.wantEntry(r.leaderTerm) || r.wantRound() ||
		r.reads.releasable(r.applied) || len(r.replies) > 0 || r.commitUpdates.due || r.receivers.due || r.firstEntryPending() ||
		r.catchUps.hasLoadedEntries()
}

// Ready adds pending work to the Outbox. It adds none during a snapshot install, because all of Raft's output then
// depends on the snapshot.
//
// Ready first passes the queued input to Raft, so that one raft.Ready covers all input, and then distributes Raft's
// output. Safety needs this order of calls:
//
//   - r.decide and the handling of Raft's output are in one call of Ready. After r.decide, Raft may have the
//     snapshot's configuration, and r.Applied must already know not to pass Raft an older change.
//   - releaseReads follows checkTerm. Stepping down drops the read rounds of an earlier term, which must not extend
//     the lease of a later term.
//
// The following order only saves work or avoids failures:
//
//   - stepReplies precedes startRound, which waits until an entry of the term is committed.
//   - proposeFirstEntry precedes proposeEntry, so that queued writes replace the empty entry.
//   - readUnderLease precedes startRound, which would put all queued reads into a round.
//   - The method bind precedes the method follow, so that a deposed leader still reports the outcomes of committed
//     writes.
//   - Commit updates are released after Raft's messages, which may supersede them.
func (r *Replica) Ready(out *Outbox) {
	if r.receiving.switching() {
		return
	}
	defer r.discard(out)
	if r.retired {
		return
	}
	if r.logTruncated {
		r.logTruncated = false
		out.Frames = append(out.Frames, r.log.Image())
	}
	r.decide()
	r.stepReplies()
	r.proposeFirstEntry()
	r.proposeEntry()
	r.readUnderLease(out)
	r.startRound()
	r.maybeTransfer()
	if r.node.HasReady() {
		r.handleRaftOutput(out)
	}
	r.catchUps.sendLoadedEntries(out)
	r.askSecondFollower(out)
	out.Sends = r.commitUpdates.release(out.Sends)
	r.releaseReads(out)
}

func (r *Replica) handleRaftOutput(out *Outbox) {
	rd := r.node.Ready()
	for i := range rd.ReadStates {
		r.reads.confirm(&rd.ReadStates[i])
	}
	for i := range rd.Messages {
		m := &rd.Messages[i]
		switch m.To {
		case raft.LocalAppendThread:
			if m.Snapshot != nil {
				r.install(m, out)
			} else {
				r.append(m, out)
			}
		case raft.LocalApplyThread:
			out.Applies = r.bind(m, out.Applies)
		default:
			r.send(*m, out)
		}
	}
	if rd.SoftState != nil {
		r.follow(ident.PeerID(rd.SoftState.Lead))
	}
	r.checkTerm()
}

// append adds entries and hard state to the log. Raft's responses wait until the frame and any vote are persisted.
//
// No frame is written if only the commit index has changed, which saves the leader a write for each entry. A restart
// may forget that commit index, and resumes from the applied index at least. But every frame has the whole hard
// state: a replica that persists a membership change must not forget that the previous membership change is
// committed.
func (r *Replica) append(m *raftpb.Message, out *Outbox) {
	hard := raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
	r.noteChanges(m.Entries)
	if len(m.Entries) > 0 {
		r.idle = 0
		r.catchUps.countWritten(m.Entries)
	}
	before := r.log.HardState()
	frame := r.log.Append(hard, m.Entries)
	frame.HardState = r.log.HardState()
	if len(m.Entries) > 0 || frame.HardState.Term != before.Term || frame.HardState.Vote != before.Vote {
		out.Frames = append(out.Frames, frame)
	}
	r.respond(hard, m.Responses, out)
}

// respond queues the responses that must wait for the frames in the Outbox. If the hard state holds a new vote,
// respond also asks the store to sync that vote to disk.
func (r *Replica) respond(hard raftpb.HardState, responses []raftpb.Message, out *Outbox) {
	if vote, ok := r.votes.cast(hard); ok {
		out.Votes = append(out.Votes, Vote{Replica: r, HardState: vote})
	}
	if len(responses) > 0 {
		out.Replies = append(out.Replies, Reply{Replica: r, node: r.node, messages: responses})
	}
}

// Persisted delivers a reply of an earlier Outbox whose Frames are now persisted.
func (r *Replica) Persisted(reply Reply, out *Outbox) {
	if r.retired {
		return
	}
	for _, m := range reply.messages {
		switch {
		case reply.node != r.node && m.To == uint64(r.id):
			// Drop the message. It acknowledges entries that the RawNode lost when the node was restarted. If the
			// entries were received again, those copies are not persisted yet.
		case r.votes.waiting():
			r.votes.behind = append(r.votes.behind, m)
		default:
			r.deliver(m, out)
		}
	}
}

// deliver routes a response whose entries and vote are persisted.
func (r *Replica) deliver(m raftpb.Message, out *Outbox) {
	if m.To == uint64(r.id) {
		r.replies = append(r.replies, m)
		return
	}
	r.send(m, out)
}

func (r *Replica) send(m raftpb.Message, out *Outbox) {
	if r.heartbeats.omits(&m) || r.receivers.holds(&m) {
		return
	}
	message := Message{Shard: r.shard, Generation: r.generation, Message: m}
	if m.Type == raftpb.MsgSnap {
		r.catchUps.begin(m, out)
		return
	}
	if m.Type == raftpb.MsgPreVote && r.fitness.mustNotCampaign() {
		return
	}
	if m.Type == raftpb.MsgTimeoutNow {
		r.lease.end() // the receiver of this message may be elected at once (R16)
	}
	if m.Type == raftpb.MsgHeartbeat {
		// Add the term of the committed entry, which the follower tests in CheckAcknowledged. Raft does not use
		// LogTerm in a heartbeat.
		message.Message.LogTerm, _ = r.log.Term(m.Commit)
	}
	r.lease.announce(&message.Message)
	if !r.commitIsUrgent() && r.commitUpdates.hold(message) {
		return
	}
	r.leaderSyncs.send(&message.Message, r.durable)
	r.replicated.send(&message.Message)
	r.syncLag.send(&message.Message)
	r.fitness.send(&message.Message)
	out.Sends = append(out.Sends, message)
}

// stepReplies passes to Raft the messages that the replica has addressed to itself.
func (r *Replica) stepReplies() {
	for i := range r.replies {
		_ = r.node.Step(r.replies[i])
	}
	clear(r.replies)
	r.replies = r.replies[:0]
}

// VoteRecorded reports that the vote of an earlier Outbox is synced to disk.
func (r *Replica) VoteRecorded(v raftpb.HardState, out *Outbox) {
	if r.retired {
		return
	}
	for _, m := range r.votes.release(v) {
		r.deliver(m, out)
	}
}
