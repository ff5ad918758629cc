package shard

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// HasWork reports whether a call of Ready would have anything to do.
func (r *Replica) HasWork() bool {
	if r.retired || r.receiving.switching() {
		return false
	}
	return r.logTruncated || r.receiving.staged != nil || r.node.HasReady() || r.writes.wantEntry(r.leaderTerm) || r.wantRound() ||
		r.reads.releasable(r.applied) || len(r.replies) > 0 || r.commitUpdates.due || r.receivers.due || r.firstEntryPending() ||
		r.catchUps.hasLoadedEntries() || r.syncLag.requests.due || r.sparedIsDue()
}

// Ready adds the replica's pending work to the Outbox. It first passes all queued input to Raft, and then distributes
// the output of one raft.Ready. It does nothing during a snapshot install, because all of Raft's output then depends
// on the snapshot.
//
// Safety depends on two rules of order:
//
//   - When r.decide offers Raft a snapshot, the same call of Ready must handle Raft's answer. Otherwise r.Applied
//     could pass Raft a membership change that is older than the snapshot.
//   - checkTerm runs before releaseReads. Otherwise a read round from an old term could extend the new term's lease.
//
// The remaining rules only save work or avoid errors:
//
//   - stepReplies runs before startRound. A read round needs a commit in the current term, and stepReplies may cause
//     that commit.
//   - proposeFirstEntry runs before proposeEntry empties the write queue. If writes are queued, the term needs no
//     empty first entry.
//   - readUnderLease runs before startRound. Otherwise all queued reads would wait for a read round.
//   - r.bind matches proposals to committed entries before r.follow handles a change of leader. This lets a deposed
//     leader report the outcomes of its committed writes.
//   - Delayed updates of the commit index are sent last. One of Raft's own messages may already carry the index.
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
	if r.sparedIsDue() {
		r.sendSpared(out)
	}
	r.syncLag.sendRequests(out)
	out.Sends = r.commitUpdates.release(out.Sends)
	r.releaseReads(out)
}

func (r *Replica) handleRaftOutput(out *Outbox) {
	rd := r.node.Ready()
	// The messages come before the request to append, and may hold the same entries.
	r.noteChanges(rd.Entries)
	r.syncLag.noteEntries(rd.Entries)
	for i := range rd.ReadStates {
		r.reads.confirm(&rd.ReadStates[i])
	}
	for _, m := range rd.Messages {
		switch m.GetTo() {
		case raft.LocalAppendThread:
			if m.Snapshot != nil {
				r.install(m, out)
			} else {
				r.append(m, out)
			}
		case raft.LocalApplyThread:
			out.Applies = r.bind(m, out.Applies)
		default:
			message := raftmsg.MessageOf(m)
			r.readCounter.send(&message)
			r.send(message, out)
		}
	}
	if rd.SoftState != nil {
		r.follow(ident.PeerID(rd.SoftState.Lead))
	}
	r.checkTerm()
}

// append adds entries and hard state to the log. It gives the store a frame, which is the record of this change to
// persist. Raft's responses wait until the frame and any new vote are persisted.
//
// A change of the commit index alone gets no frame, which saves the leader a write for each entry. A restart can
// therefore set the commit index back, though never below the applied index.
//
// Every frame includes the current commit index, because Raft allows only one uncommitted membership change. A
// restarted replica with two such changes in its log must know that the first is committed.
func (r *Replica) append(m *raftpb.Message, out *Outbox) {
	hard := raftmsg.HardStateOf(m)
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

// respond queues the Raft responses that must wait until the log writes in the Outbox are persisted. If the hard
// state holds a new vote, respond also asks the store to sync that vote to disk.
func (r *Replica) respond(hard raftmsg.HardState, responses []*raftpb.Message, out *Outbox) {
	if vote, ok := r.votes.cast(hard); ok {
		out.Votes = append(out.Votes, Vote{Replica: r, HardState: vote})
	}
	if len(responses) > 0 {
		out.Replies = append(out.Replies, Reply{Replica: r, node: r.node, messages: responses})
	}
}

// Persisted tells the replica that the log records of an earlier Outbox are now persisted. It delivers the Raft
// responses that have waited for them.
func (r *Replica) Persisted(reply Reply, out *Outbox) {
	if r.retired {
		return
	}
	for _, m := range reply.messages {
		switch {
		case reply.node != r.node && m.GetTo() == uint64(r.id):
			// Drop an "entries are persisted" message that was meant for a replaced RawNode. A removed replica
			// replaces its RawNode when it truncates its log. The new RawNode may receive the truncated entries
			// again, and this message would mark them as persisted too early.
		case r.votes.waiting():
			r.votes.behind = append(r.votes.behind, m)
		default:
			r.deliver(m, out)
		}
	}
}

// deliver sends a Raft response, now that the entries and the vote on which it depends are persisted. A response to
// the replica itself is queued for the next Ready.
func (r *Replica) deliver(m *raftpb.Message, out *Outbox) {
	if m.GetTo() == uint64(r.id) {
		r.replies = append(r.replies, m)
		return
	}
	r.send(raftmsg.MessageOf(m), out)
}

func (r *Replica) send(m raftmsg.Message, out *Outbox) {
	if !r.heartbeats.omits(&m) && !r.receivers.holds(&m) && !r.spares(&m, out) {
		r.transmit(m, out)
	}
}

func (r *Replica) transmit(m raftmsg.Message, out *Outbox) {
	message := Message{Shard: r.shard, Generation: r.generation, Message: m}
	if m.Type == raftpb.MsgSnap {
		r.catchUps.begin(m, out)
		return
	}
	if m.Type == raftpb.MsgPreVote && r.fitness.mustNotCampaign() {
		return
	}
	if m.Type == raftpb.MsgTimeoutNow {
		r.lease.end() // Give up the read lease, because the receiver of this message may be elected at once (R16).
	}
	if m.Type == raftpb.MsgHeartbeat {
		// Send the term of the entry at m.Commit in LogTerm, which Raft does not use in a heartbeat. The follower
		// compares that term with its own log to detect lost entries (see CheckAcknowledged).
		message.Message.LogTerm, _ = r.log.Term(m.Commit)
	}
	r.lease.announce(&message.Message)
	r.commitEarly(&message.Message)
	if !r.commitIsUrgent() && r.commitUpdates.hold(message) {
		return
	}
	r.syncLag.announce(&message.Message)
	r.replicated.send(&message.Message)
	r.syncLag.send(&message.Message)
	r.syncLag.noteSent(&message.Message)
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

// VoteRecorded tells the replica that a vote from Outbox.Votes is now synced to disk. The messages that waited for
// that are then delivered.
func (r *Replica) VoteRecorded(v raftmsg.HardState, out *Outbox) {
	if r.retired {
		return
	}
	for _, m := range r.votes.release(v) {
		r.deliver(m, out)
	}
}
